/* SPDX-License-Identifier: Apache-2.0 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/secret.h"

static void expect(const char *before, const char *argument, const char *shown)
{
    CLEANUP(buffer_done) struct buffer text = BUFFER_INIT(4096);

    assert_int_equal(secret_hide(&text, before, argument), 0);
    assert_string_equal(text.data, shown);
}

static void test_secrets_are_hidden(void **state)
{
    (void)state;
    expect(NULL, "--api-key=sk-123", "--api-key=***");
    expect(NULL, "HF_TOKEN=hf_abc", "HF_TOKEN=***");
    expect("--api-key", "sk-123", "***");
    expect("--password", "a b", "***");
    expect("-H", "Authorization: Bearer abc", "Authorization:***");
    expect("-H", "Cookie: s=a", "Cookie:***");
    expect("-u", "admin:a", "admin:***");
    expect("--api-keys", "a", "***");
    expect(secret_next_before("--api-key", "first"), "second", "***");
    expect("--hfToken", "abc", "***");
    expect(NULL, "redis://user:pass@host:6379/0?x=@", "redis://user:***@host:6379/0?x=@");
    expect(NULL, "postgres://me@server:p@ss@host/db", "postgres://me@server:***@host/db");
    expect("--store", "--url=https://me:secret@host/a", "--url=https://me:***@host/a");
}

static void test_secrets_inside_an_argument(void **state)
{
    (void)state;
    expect("-c", "serve --api-key a; B_TOKEN='b c' x", "serve --api-key ***; B_TOKEN='***' x");
    expect("-c", "curl -H 'Authorization: Bearer a' x", "curl -H 'Authorization: ***' x");
    expect(NULL, "--env=HF_TOKEN=a", "--env=HF_TOKEN=***");
    expect(NULL, "{\"api_key\": \"a\", \"b\": 1}", "{\"api_key\": \"***\", \"b\": 1}");
    expect(NULL, "https://a@host/?token=b&c=d", "https://***@host/?token=***&c=d");
    expect(NULL, "redis://:a@one,redis://:b@two", "redis://:***@one,redis://:***@two");
    expect("-c", "curl -H \"X-Api-Key: a b\" x", "curl -H \"X-Api-Key: ***\" x");
    expect(NULL, "{\"key\":\"a\\\"b\"}", "{\"key\":\"***\"}");
    expect(NULL, "{\\\"token\\\":\\\"a\\\"}", "{\\\"token\\\":\\\"***\\\"}");
    expect(NULL, "Server=h;Pwd=a;x password = b", "Server=h;Pwd=***;x password = ***");
    expect("-c", "curl -H 'PRIVATE-TOKEN: a'", "curl -H 'PRIVATE-TOKEN: ***'");
    expect(NULL, "{\"password\" : \"a\"}", "{\"password\" : \"***\"}");
    expect(NULL, "x --token 'a", "x --token '***");
    expect(NULL, "x --no-password --port 1 key=", "x --no-password --port 1 key=");
}

static void test_the_rest_stays(void **state)
{
    (void)state;
    expect("--tokenizer", "meta/llama", "meta/llama");
    expect(NULL, "--max-tokens=512", "--max-tokens=512");
    expect("--max-num-batched-tokens", "8192", "8192");
    expect("--api-key", "--port", "--port");
    expect(secret_next_before("--api-key", "--port"), "80", "80");
    expect(secret_next_before("--password", "a"), "database", "database");
    expect("--max-keys", "5", "5");
    expect(NULL, "PWD=/a", "PWD=/a");
    expect("--bypass", "1", "1");
    expect(NULL, "monkey=1", "monkey=1");
    expect(NULL, "http://host:8000/a@b", "http://host:8000/a@b");
    expect("python3", "print('token: %s' % x)", "print('token: %s' % x)");
    expect(NULL, "", "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_secrets_are_hidden),
        cmocka_unit_test(test_secrets_inside_an_argument),
        cmocka_unit_test(test_the_rest_stays),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
