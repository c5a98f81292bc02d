/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/pods/storage.h"

#include <string.h>
#include <strings.h>

#include "base/basic/text.h"

#define NAMESPACES_DIRECTORY ".namespaces"

const char *const storage_type_names[] = {"pvc", "s3", "oci", "az", NULL};

enum storage_type storage_type_of(const char *store)
{
    if (strncasecmp(store, "s3://", strlen("s3://")) == 0)
        return STORAGE_S3;
    if (strncasecmp(store, "az://", strlen("az://")) == 0)
        return STORAGE_AZURE;
    return strncasecmp(store, "oci://", strlen("oci://")) == 0 ? STORAGE_OCI : STORAGE_PVC;
}

char *storage_of_namespace(const char *base, const char *namespace, const char *home)
{
    if (storage_type_of(base) != STORAGE_PVC)
        return text_format("%s%s%s", base, text_ends_with(base, "/") ? "" : "/", namespace);
    if (text_equal(namespace, home))
        return text_copy(base);
    return text_format("%s/" NAMESPACES_DIRECTORY "/%s", base, namespace);
}
