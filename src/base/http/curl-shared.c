/* SPDX-License-Identifier: Apache-2.0 */
#include "base/http/curl-shared.h"

#include <string.h>

#include "base/http/printable.h"

/* HTTP/1.1 instead of HTTP/2: every server supports it, each request has a connection to itself,
 * and the libcurl of Debian 12 loses connections that several HTTP/2 requests share. */
bool http_set_options(CURL *easy, const struct http_options *options)
{
    if (options->proxy && (curl_easy_setopt(easy, CURLOPT_PROXY, options->proxy) ||
                           curl_easy_setopt(easy, CURLOPT_NOPROXY, "")))
        return false;
    return !curl_easy_setopt(easy, CURLOPT_URL, options->url) &&
           !curl_easy_setopt(easy, CURLOPT_PROTOCOLS_STR, "http,https") &&
           !curl_easy_setopt(easy, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1) &&
           !curl_easy_setopt(easy, CURLOPT_HTTPHEADER, options->headers) &&
           !curl_easy_setopt(easy, CURLOPT_RESOLVE, options->addresses) &&
           !curl_easy_setopt(easy, CURLOPT_CONNECTTIMEOUT_MS, options->connect_msec) &&
           !curl_easy_setopt(easy, CURLOPT_USERAGENT, "stasis/" STASIS_VERSION) &&
           !curl_easy_setopt(easy, CURLOPT_ERRORBUFFER, options->problem);
}

bool http_list_append(struct curl_slist **list, const char *line)
{
    struct curl_slist *longer = curl_slist_append(*list, line);

    if (longer)
        *list = longer;
    return longer != NULL;
}

char *http_problem_text(CURLcode result, const char *problem)
{
    const char *reason = *problem ? problem : curl_easy_strerror(result);

    return printable_copy(reason, strlen(reason), CURL_ERROR_SIZE);
}

CURLM *http_multi_new(curl_socket_callback socket, curl_multi_timer_callback timer, void *context,
                      long connections)
{
    CURLM *multi = curl_multi_init();

    if (multi && (curl_multi_setopt(multi, CURLMOPT_SOCKETFUNCTION, socket) ||
                  curl_multi_setopt(multi, CURLMOPT_SOCKETDATA, context) ||
                  curl_multi_setopt(multi, CURLMOPT_TIMERFUNCTION, timer) ||
                  curl_multi_setopt(multi, CURLMOPT_TIMERDATA, context) ||
                  curl_multi_setopt(multi, CURLMOPT_PIPELINING, (long)CURLPIPE_NOTHING) ||
                  curl_multi_setopt(multi, CURLMOPT_MAXCONNECTS, connections))) {
        (void)curl_multi_cleanup(multi);
        return NULL;
    }
    return multi;
}

CURL *http_multi_next_ended(CURLM *multi, CURLcode *ret_result)
{
    const CURLMsg *message;
    int left;

    while ((message = curl_multi_info_read(multi, &left))) {
        if (message->msg == CURLMSG_DONE) {
            *ret_result = message->data.result;
            return message->easy_handle;
        }
    }
    return NULL;
}
