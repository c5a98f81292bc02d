/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loads libcurl when one of its functions is called for the first time.
 *
 * libcurl depends on about 25 other libraries. Loading them takes longer than most commands run,
 * and few commands connect to a server. So programs are not linked with libcurl. Instead this file
 * defines the functions that they use, with the names and types of curl/curl.h, and each forwards
 * its call to the library.
 */
#include <curl/curl.h>
#include <dlfcn.h>
#include <stdarg.h>
#include <stdlib.h>

#include "base/basic/log.h"
#include "base/http/client.h"

/* The header defines these as macros that check the types of arguments. */
#undef curl_easy_setopt
#undef curl_easy_getinfo
#undef curl_multi_setopt

#define LIBRARY "libcurl.so.4"

static void *library;

bool http_library_try_load(void)
{
    if (!library)
        library = dlopen(LIBRARY, RTLD_NOW | RTLD_LOCAL);
    return library != NULL;
}

static void *find_function(const char *name)
{
    void *found = http_library_try_load() ? dlsym(library, name) : NULL;

    if (found)
        return found;
    log_warning("Can't use " LIBRARY ", which this program needs: %s", dlerror());
    exit(
        EXIT_FAILURE); /* like the dynamic loader when a program is linked with a missing library */
}

/* Calls the function of the library with this name. Looks it up only once. */
#define FORWARD(name, ...)                                   \
    static __typeof__(name) *function;                       \
    if (!function)                                           \
        function = (__typeof__(name) *)find_function(#name); \
    return function(__VA_ARGS__)

void http_library_load(void)
{
    (void)find_function("curl_global_init");
}

/* Defines the function `name` with these parameters, whose names follow once more. */
#define DEFINE_FORWARD(type, name, parameters, ...) \
    type name parameters                            \
    {                                               \
        FORWARD(name, __VA_ARGS__);                 \
    }

DEFINE_FORWARD(CURLcode, curl_global_init, (long flags), flags)
DEFINE_FORWARD(void, curl_global_cleanup, (void), )
DEFINE_FORWARD(curl_version_info_data *, curl_version_info, (CURLversion version), version)
DEFINE_FORWARD(CURL *, curl_easy_init, (void), )
DEFINE_FORWARD(CURLHcode, curl_easy_header,
               (CURL * handle, const char *name, size_t index, unsigned origin, int request,
                struct curl_header **ret),
               handle, name, index, origin, request, ret)
DEFINE_FORWARD(CURLcode, curl_easy_pause, (CURL * handle, int mask), handle, mask)
DEFINE_FORWARD(const char *, curl_easy_strerror, (CURLcode code), code)
DEFINE_FORWARD(void, curl_easy_cleanup, (CURL * handle), handle)
DEFINE_FORWARD(CURLM *, curl_multi_init, (void), )
DEFINE_FORWARD(CURLMcode, curl_multi_add_handle, (CURLM * multi, CURL *handle), multi, handle)
DEFINE_FORWARD(CURLMcode, curl_multi_remove_handle, (CURLM * multi, CURL *handle), multi, handle)
DEFINE_FORWARD(CURLMcode, curl_multi_assign, (CURLM * multi, curl_socket_t socket, void *data),
               multi, socket, data)
DEFINE_FORWARD(CURLMcode, curl_multi_perform, (CURLM * multi, int *ret_running), multi, ret_running)
DEFINE_FORWARD(CURLMcode, curl_multi_poll,
               (CURLM * multi, struct curl_waitfd fds[], unsigned count, int msec, int *ret_ready),
               multi, fds, count, msec, ret_ready)
DEFINE_FORWARD(CURLMcode, curl_multi_socket_action,
               (CURLM * multi, curl_socket_t socket, int events, int *ret_running), multi, socket,
               events, ret_running)
DEFINE_FORWARD(CURLMsg *, curl_multi_info_read, (CURLM * multi, int *ret_left), multi, ret_left)
DEFINE_FORWARD(CURLMcode, curl_multi_cleanup, (CURLM * multi), multi)
DEFINE_FORWARD(struct curl_slist *, curl_slist_append, (struct curl_slist * list, const char *text),
               list, text)
DEFINE_FORWARD(void, curl_slist_free_all, (struct curl_slist * list), list)

/* The last argument of these functions is a long, a curl_off_t or a pointer, depending on the
 * option. All three have the same size on the supported machines, so any of them can be forwarded
 * as a pointer. */
_Static_assert(sizeof(long) == sizeof(void *) && sizeof(curl_off_t) == sizeof(void *), "64 bits");

#define DEFINE_FORWARD_OPTION(type, name, handle_type, option_type) \
    type name(handle_type *handle, option_type option, ...)         \
    {                                                               \
        va_list more;                                               \
        void *last;                                                 \
        va_start(more, option);                                     \
        last = va_arg(more, void *);                                \
        va_end(more);                                               \
        FORWARD(name, handle, option, last);                        \
    }

DEFINE_FORWARD_OPTION(CURLcode, curl_easy_setopt, CURL, CURLoption)
DEFINE_FORWARD_OPTION(CURLcode, curl_easy_getinfo, CURL, CURLINFO)
DEFINE_FORWARD_OPTION(CURLMcode, curl_multi_setopt, CURLM, CURLMoption)
