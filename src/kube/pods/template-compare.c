/* SPDX-License-Identifier: Apache-2.0 */
/* Compares two records of templates. That of the source is from a snapshot, and may be anything. */
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/http/printable.h"
#include "base/protocol/vocabulary.h"
#include "kube/client/object.h"
#include "kube/pods/exempt-variables.h"
#include "kube/pods/template-parts.h"

/* An event has 1,024 bytes, and needs some for the advice. */
enum { TEXT_MAXIMUM = 600, NAME_MAXIMUM = 200 };

struct comparison {
    const struct template_exemptions *exemptions;
    struct buffer text;
    size_t unnamed; /* differences for which the text has no room */
};

/* `kind` has a blank at its end, or is empty. */
static void add_difference(struct comparison *comparison, const char *kind, const char *name,
                           const char *how)
{
    CLEANUP(free_ptr) char *shown = printable_copy(name, strlen(name), NAME_MAXIMUM);
    CLEANUP(free_ptr)
    char *text = text_format("%s%s%s (%s)", comparison->text.length ? ", " : "", kind, shown, how);

    if (!name_may_differ(comparison->exemptions->patterns, name) &&
        buffer_append(&comparison->text, text, strlen(text)) < 0)
        comparison->unnamed++;
}

static void compare_values(struct comparison *comparison, const char *kind, const char *name,
                           const json_t *source, const json_t *target)
{
    if ((source || target) && !json_equal(source, target))
        add_difference(comparison, kind, name, !source ? "new" : !target ? "removed" : "changed");
}

/* Returns a new object with the keys of both, which may be anything. */
static json_t *unite_names(json_t *source, json_t *target)
{
    json_t *names = json_object();

    (void)json_object_update(names, source);
    (void)json_object_update(names, target);
    return names;
}

static void compare_commands(struct comparison *comparison, const json_t *source,
                             const json_t *target)
{
    if (source && target && !json_equal(kube_get(source, "pod"), kube_get(target, "pod")) &&
        !json_equal(kube_get(source, "runtime"), kube_get(target, "runtime")))
        add_difference(comparison, "", "command", "it or an argument has changed");
}

/* Shaping turns NVLS off in a source only. */
static bool is_default_of_nvls(const json_t *record)
{
    static const char off[] = VARIABLE_NVLS "=0";
    const json_t *value = kube_get(record, "variables", VARIABLE_NVLS);
    json_auto_t *digest = template_digest(json_member_text(record, "salt"), off, strlen(off));

    return !value || json_equal(value, digest);
}

/* This is decided here and not in the record, so that it also holds for older snapshots. */
static bool differs_by_design(const struct comparison *comparison, const char *name,
                              const json_t *source, const json_t *target)
{
    const struct template_exemptions *exemptions = comparison->exemptions;

    if (text_equal(name, VARIABLE_NVLS))
        return is_default_of_nvls(source) && is_default_of_nvls(target);
    /* A restore compares the GPUs themselves. */
    return variable_is_own(name) || text_equal(name, "NVIDIA_VISIBLE_DEVICES") ||
           (exemptions->is_renewed && exemptions->is_renewed(name));
}

static void compare_variable(struct comparison *comparison, const char *name, const json_t *source,
                             const json_t *target)
{
    const json_t *before = kube_get(source, "variables", name);
    const json_t *now = kube_get(target, "variables", name);

    if (differs_by_design(comparison, name, source, target) || json_is_null(before) ||
        json_is_null(now))
        return;
    /* At least one pod has to set a value. `true` is one of the downward API. */
    if (!json_is_string(before) && !json_is_string(now))
        return;
    compare_values(comparison, "variable ", name,
                   before ? before : kube_get(source, "inherited", name),
                   now ? now : kube_get(target, "inherited", name));
}

static void compare_files(struct comparison *comparison, const char *point, json_t *source,
                          json_t *target)
{
    json_auto_t *names = unite_names(source, target);
    const char *name;
    json_t *unused;

    json_object_foreach(names, name, unused)
    {
        CLEANUP(free_ptr) char *path = text_format("%s%s", point, name);

        compare_values(comparison, "file ", path, json_object_get(source, name),
                       json_object_get(target, name));
    }
}

static bool has_kind(const json_t *volume, const char *kind)
{
    return text_equal(json_member_text(volume, "kind"), kind);
}

static void compare_volume(struct comparison *comparison, const char *point, const json_t *source,
                           const json_t *target)
{
    json_t *before = json_object_get(source, "files"), *now = json_object_get(target, "files");
    const char *problem = kube_text(source, "problem");

    /* A hand-written source for a StatefulSet has some claim in the position of a replica's. */
    if ((has_kind(source, TEMPLATE_CLAIM) && has_kind(target, TEMPLATE_OWN_CLAIM)) ||
        (has_kind(source, TEMPLATE_OWN_CLAIM) && has_kind(target, TEMPLATE_CLAIM)))
        return;
    if (!before || !now)
        compare_values(comparison, "volume ", point, source, target);
    else if (text_equal(problem, "updated"))
        add_difference(comparison, "volume ", point, "updated while the source ran");
    else if (problem || kube_text(target, "problem"))
        add_difference(comparison, "volume ", point, "could not be read");
    else
        compare_files(comparison, point, before, now);
}

/* A target may do without one, for example if only a cold start needs what it fetches. */
static void compare_init_containers(struct comparison *comparison, const json_t *source,
                                    json_t *target)
{
    const char *name;
    json_t *now;

    json_object_foreach(target, name, now)
    {
        if (json_object_get(source, name))
            compare_values(comparison, "init container ", name, json_object_get(source, name), now);
    }
}

char *template_compare(const json_t *source, const json_t *target,
                       const struct template_exemptions *exemptions)
{
    struct comparison comparison = {.exemptions = exemptions, .text = BUFFER_INIT(TEXT_MAXIMUM)};
    json_auto_t *variables =
        unite_names(kube_get(source, "variables"), kube_get(target, "variables"));
    json_auto_t *volumes = unite_names(kube_get(source, "volumes"), kube_get(target, "volumes"));
    CLEANUP(free_ptr) char *named = NULL;
    const char *name;
    json_t *unused;

    compare_commands(&comparison, kube_get(source, "command"), kube_get(target, "command"));
    compare_values(&comparison, "", "workingDir", kube_get(source, "directory"),
                   kube_get(target, "directory"));
    json_object_foreach(variables, name, unused)
        compare_variable(&comparison, name, source, target);
    json_object_foreach(volumes, name, unused)
    {
        compare_volume(&comparison, name, kube_get(source, "volumes", name),
                       kube_get(target, "volumes", name));
    }
    compare_init_containers(&comparison, kube_get(source, "init_containers"),
                            kube_get(target, "init_containers"));
    named = comparison.text.data;
    if (comparison.unnamed)
        return text_format("%s, and %zu more", named ? named : "", comparison.unnamed);
    return STEAL_PTR(named);
}
