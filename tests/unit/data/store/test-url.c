/* SPDX-License-Identifier: Apache-2.0 */
/* Opens stores by URL. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>
#include <unistd.h>

#include "base/basic/text.h"
#include "data/store/store.h"

static void expect_directory(const char *url, const char *path)
{
    CLEANUP(free_store) struct store *store = NULL;

    assert_int_equal(store_open(url, NULL, &store, NULL), 0);
    assert_string_equal(store_name(store), path);
    assert_string_equal(store_staging_directory(store), path);
}

static void expect_refusal(const char *url, const char *code, const char *text)
{
    struct store *store = NULL;
    struct error error = ERROR_INIT;

    assert_true(store_open(url, NULL, &store, &error) < 0);
    assert_true(store_open(url, NULL, &store, NULL) < 0);
    assert_null(store);
    if (!error_is(&error, code) || !strstr(error.message, text))
        fail_msg("%s: %s: %s", url, error.code, error.message);
    error_done(&error);
}

static void test_directories(void **state)
{
    CLEANUP(free_ptr) char *working = getcwd(NULL, 0);
    CLEANUP(free_ptr) char *relative = text_format("%s/some/where", working);
    CLEANUP(free_ptr) char *with_colon = text_format("%s/./minio:9000", working);
    CLEANUP(free_ptr) char *with_time = text_format("%s/backup-10:30/web", working);

    (void)state;
    expect_directory("/mnt/snapshots", "/mnt/snapshots");
    expect_directory("some/where", relative);
    expect_directory("./minio:9000", with_colon);
    expect_directory("backup-10:30/web", with_time);
    expect_directory("/odd/s3://name", "/odd/s3://name");
    expect_directory("file:///mnt/snapshots", "/mnt/snapshots");
    expect_directory("FILE://localhost/mnt", "/mnt");
    expect_directory("file:///a%20b%2fc%C3%a4", "/a b/c\xc3\xa4");
}

static void test_refused(void **state)
{
    (void)state;
    expect_refusal("", "store-url", "empty");
    expect_refusal("file://", "store-url", "file:///PATH");
    expect_refusal("file://server/mnt", "store-url", "file://server/mnt");
    expect_refusal("file:///a%", "store-url", "a%");
    expect_refusal("file:///a%2", "store-url", "a%2");
    expect_refusal("file:///a%g0", "store-url", "a%g0");
    expect_refusal("file:///a%00b", "store-url", "a%00b");
    expect_refusal("minio:9000/bucket", "store-url", "s3://");
    expect_refusal("me.blob.core.windows.net/box?sig=1", "store-url", "az://");
    expect_refusal("AccountName=me;AccountKey=a2V5", "store-url",
                   "AZURE_STORAGE_CONNECTION_STRING");
    expect_refusal("s3:/bucket", "store-url", "s3://");
    expect_refusal(" s3://bucket", "store-url", "s3://");
    expect_refusal("ftp://server/prefix", "store-scheme", "'ftp://'");
    expect_refusal("oci+https://registry/name", "store-scheme", "'oci+https://'");
    expect_refusal("files:///mnt", "store-scheme", "'files://'");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_directories),
        cmocka_unit_test(test_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
