/* SPDX-License-Identifier: Apache-2.0 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "data/remote/location.h"

struct example {
    const char *text, *url, *host, *bucket, *path;
};

static void expect_parts(const char *text, const struct example *example)
{
    CLEANUP(location_done) struct location location = LOCATION_INIT;
    CLEANUP(error_done) struct error error = ERROR_INIT;

    if (location_parse(text, &location, &error) < 0)
        fail_msg("%s", error.message);
    assert_string_equal(location.url, example->url ? example->url : example->text);
    assert_int_equal(location.kind, text_starts_with(location.url, "az:") ? LOCATION_AZURE
                                    : example->bucket                     ? LOCATION_S3
                                    : example->host                       ? LOCATION_OCI
                                                                          : LOCATION_FOLDER);
    assert_true(text_equal(location.host, example->host));
    assert_true(text_equal(location.bucket, example->bucket));
    assert_string_equal(location.path, example->path);
}

/* Also with the normalized URL, and with a namespace behind it. */
static void expect_example(const struct example *example)
{
    const char *url = example->url ? example->url : example->text;
    CLEANUP(free_ptr) char *text_below = text_format("%s/team-a", example->text);
    CLEANUP(free_ptr) char *url_below = text_format("%s/team-a", url);
    CLEANUP(free_ptr)
    char *path_below = text_format("%s%steam-a", example->path, *example->path ? "/" : "");
    struct example below = {text_below, url_below, example->host, example->bucket, path_below};

    expect_parts(example->text, example);
    expect_parts(url, example);
    expect_parts(text_below, &below);
}

static int unset_endpoints(void **state)
{
    (void)state;
    return unsetenv("AWS_ENDPOINT_URL") | unsetenv("AWS_ENDPOINT_URL_S3");
}

static void test_valid_urls(void **state)
{
    static const struct example examples[] = {
        {"s3://bucket", NULL, NULL, "bucket", ""},
        {"S3://bucket//a///b/", "s3://bucket/a/b", NULL, "bucket", "a/b"},
        {"s3://bucket/a b+c%20/größe?#", NULL, NULL, "bucket", "a b+c%20/größe?#"},
        {"s3:///bucket/a", "s3://bucket/a", NULL, "bucket", "a"},
        {"s3:///my.bucket/a", NULL, NULL, "my.bucket", "a"},
        {"s3:///localhost", NULL, NULL, "localhost", ""},
        {"s3://Minio:9000/Old_Bucket", "s3://minio:9000/Old_Bucket", "minio:9000", "Old_Bucket",
         ""},
        {"s3://minio:9000/b/me@example.com", NULL, "minio:9000", "b", "me@example.com"},
        {"s3://localhost/b/a", NULL, "localhost", "b", "a"},
        {"s3://10.0.0.1/b", NULL, "10.0.0.1", "b", ""},
        {"s3://[::1]:9000/b", NULL, "[::1]:9000", "b", ""},
        {"s3://ceph.example/tenant:b/..a", NULL, "ceph.example", "tenant:b", "..a"},
        {"s3://s3.eu-west-1.amazonaws.com/b", NULL, "s3.eu-west-1.amazonaws.com", "b", ""},
        {"az://box", NULL, NULL, "box", ""},
        {"AZ://Me.blob.core.windows.net/a-1//b c/", "az://me.blob.core.windows.net/a-1/b c",
         "me.blob.core.windows.net", "a-1", "b c"},
        {"oci://registry/a", NULL, "registry", NULL, "a"},
        {"OCI://Reg.Example:5000//a.b/c__d--e/", "oci://reg.example:5000/a.b/c__d--e",
         "reg.example:5000", NULL, "a.b/c__d--e"},
        {"PACKS:////me@home//a:1 %20/", "packs:///me@home/a:1 %20", NULL, NULL, "me@home/a:1 %20"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof examples / sizeof *examples; i++)
        expect_example(&examples[i]);
}

static void test_endpoint_makes_dotted_name_a_bucket(void **state)
{
    static const struct example host = {"s3://my.name/a/b", NULL, "my.name", "a", "b"},
                                bucket = {"s3://my.name/a/b", "s3:///my.name/a/b", NULL, "my.name",
                                          "a/b"},
                                address = {"s3://10.0.0.1/a", NULL, "10.0.0.1", "a", ""},
                                port = {"s3://my.name:443/a", NULL, "my.name:443", "a", ""};
    static const char *const variables[] = {"AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"};

    (void)state;
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(setenv(variables[i], "https://s3.example", 1), 0);
        expect_example(&bucket);
        expect_example(&address);
        expect_example(&port);
        assert_int_equal(setenv(variables[i], "", 1), 0);
        expect_example(&host);
    }
}

static void test_invalid_urls(void **state)
{
    static const struct {
        const char *text, *reason;
    } examples[] = {
        {"s3://", "no bucket"},
        {"s3:////", "no bucket"},
        {"s3://my.bucket", "s3:///BUCKET"},
        {"s3://minio:9000/", "must follow"},
        {"s3://minio:0/b", "port"},
        {"s3://minio:65536/b", "port"},
        {"s3://[::1/b", "malformed"},
        {"s3://a b/c", "name of a bucket"},
        {"s3://minio:9000/../b", "name of a bucket"},
        {"s3://b.s3.us-east-1.amazonaws.com/a", "contains the bucket"},
        {"s3://b/a/../c", "'..'"},
        {"s3://b/./c", "'.'"},
        {"s3://b/a\n", "control character"},
        {"s3://b/\xff", "UTF-8"},
        {"s3://key:hunter2@host/b", "password"},
        {"s3://key:hunter2/hunter2@host/b", "password"},
        {"s3://key:12/hunter2@host/b", "name of a bucket"},
        {"az://", "no container"},
        {"az://me.blob.core.windows.net/", "no container"},
        {"az://me.dfs.core.windows.net/box", "ACCOUNT.blob."},
        {"az://a--b", "name of a container"},
        {"az://box/../a", "'..'"},
        {"az://box/a?sv=1&sig=hunter2", "AZURE_STORAGE_SAS_TOKEN"},
        {"oci://me:hunter2@host/b", "password"},
        {"oci:///a", "no registry"},
        {"oci://registry/", "no repository"},
        {"oci://registry/a:latest", "no tag"},
        {"oci://registry/a@sha256:00", "digest"},
        {"oci://registry/Upper", "lower-case"},
        {"oci://registry/a___b", "lower-case"},
        {"oci://registry/a-/b", "lower-case"},
        {"oci://registry/a/..", "'..'"},
        {"packs://mnt/a", "three slashes"},
        {"packs:///", "no folder"},
        {"packs:///a/../b", "'..'"},
        {"https://me:hunter2@host/b", "does not begin"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof examples / sizeof *examples; i++) {
        CLEANUP(location_done) struct location location = LOCATION_INIT;
        CLEANUP(error_done) struct error error = ERROR_INIT;

        if (location_parse(examples[i].text, &location, &error) == 0)
            fail_msg("%s was accepted", examples[i].text);
        assert_string_equal(error.code, *examples[i].text == 'h' ? "store-scheme" : "store-url");
        if (!strstr(error.message, examples[i].reason) || strstr(error.message, "hunter2"))
            fail_msg("%s", error.message);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_valid_urls, unset_endpoints),
        cmocka_unit_test_setup(test_endpoint_makes_dotted_name_a_bucket, unset_endpoints),
        cmocka_unit_test_setup(test_invalid_urls, unset_endpoints),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
