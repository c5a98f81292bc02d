/* SPDX-License-Identifier: Apache-2.0 */
/* Any bytes as the files of AWS profiles, and as the URL of an endpoint. */
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "fuzz.h"
#include "programs/transfer/bucket/url.h"
#include "programs/transfer/s3/profiles.h"

static void read_as_url(const char *text)
{
    CLEANUP(url_done) struct url url = URL_INIT;

    if (text && url_parse(text, &url))
        must(*url.host && !strpbrk(url.host, "/@ \r\n") && (!*url.path || *url.path == '/'));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    CLEANUP(free_ptr) char *text = fuzz_text(data, size);

    for (int is_config = 0; is_config < 2; is_config++) {
        CLEANUP(profiles_done) struct profiles profiles = {.selected = text_copy("default")};
        CLEANUP(free_ptr) char *endpoint = NULL;
        const char *key;

        if (profiles_parse(&profiles, text, size, is_config, NULL) < 0)
            continue;
        key = profiles_get(&profiles, "default", "aws_access_key_id");
        must(!key || (*key && !strchr(key, '\n') && profiles_have(&profiles, "default")));
        endpoint = profiles_endpoint(&profiles, "s3", "AWS_ENDPOINT_URL_S3");
        read_as_url(endpoint);
    }
    read_as_url(text);
    return 0;
}
