/* SPDX-License-Identifier: Apache-2.0 */
#include "host/reads/rules.h"

#include "base/basic/file-kinds.h"
#include "base/basic/json-build.h"
#include "base/basic/pattern.h"
#include "base/basic/text.h"
#include "data/model/fingerprint.h"
#include "host/compare/library-cache.h"
#include "host/compare/read-list.h"
#include "host/state/compile-caches.h"

enum {
    WAS_READ = FACT_READ | FACT_READ_BACK,
    WAS_WANTED = WAS_READ | FACT_MISSED | FACT_LISTED,
};

/* A program that runs for long reads these in passing, and again when it needs them. */
static const char *const passing_files[] = {"*/.git/*", "*/stored_tokens", "*resolv.conf",
                                            LIBRARY_CACHE_PATH, NULL};

static bool is_token(const char *path)
{
    return text_ends_with(path, "/token");
}

/* Poetry and uv keep whole environments in a cache, and Hugging Face its token. */
static bool is_more_than_cached(const char *path, unsigned facts)
{
    return is_token(path) || file_is_in_python_packages(path) ||
           (facts & FACT_FILE && facts & FACT_NAMED);
}

bool path_is_cached(const char *path, unsigned facts)
{
    return file_is_in_hub_model(path) ||
           ((facts & (FACT_IN_CACHE | FACT_IN_COMPILE_CACHE) || file_is_in_user_cache(path)) &&
            !is_more_than_cached(path, facts));
}

static bool is_exempt_by_name(const char *path, unsigned facts)
{
    if (file_is_of_machine(path) || (facts & FACT_OWN && text_ends_with(path, ".lock")))
        return true;
    /* A log that a start reads or looks for may be its journal. But a logger looks whether the name
     * is free before it rotates. */
    if (file_is_log(path) && (facts & FACT_LASTING || !(facts & WAS_WANTED)))
        return true;
    if (file_is_rotated_log(path) && facts & FACT_OWN && !(facts & WAS_READ))
        return true;
    if (facts & FACT_LASTING && pattern_matches_any(path, passing_files))
        return true;
    return (facts & FACT_IN_COMPILE_CACHE || compile_cache_contains(path)) &&
           !file_is_in_hub_model(path) && !is_more_than_cached(path, facts);
}

/* A start would take what the cache has, also in place of what it has written there. A commit of a
 * model has the same files everywhere, so a download may be more complete than that of the source.
 */
static enum path_demand choose_for_cached(const char *path, unsigned facts)
{
    if (file_is_in_hub_model(path) && !(facts & (WAS_READ | FACT_LINK)))
        return DEMAND_NOTHING;
    if (!(facts & FACT_OWN))
        return DEMAND_AS_FOUND;
    return facts & WAS_WANTED || !(facts & FACT_FILE) ? DEMAND_AS_LEFT : DEMAND_NOTHING;
}

static enum path_demand choose_for_own(unsigned facts)
{
    if (facts & FACT_READ)
        return DEMAND_AS_FOUND;
    if (!(facts & FACT_FILE))
        return DEMAND_AS_LEFT;
    /* Nothing shows what the program does when it finds the file, as with a mark of the first
     * start. */
    if (facts & FACT_MISSED)
        return facts & FACT_READ_BACK ? DEMAND_AS_LEFT : DEMAND_NEVER;
    /* A later start would append to it again, and read more. */
    if (facts & FACT_APPENDED && facts & FACT_READ_BACK && facts & FACT_GROWN)
        return DEMAND_NEVER;
    return facts & WAS_WANTED || !(facts & (FACT_APPENDED | FACT_OPEN_FOR_WRITING))
               ? DEMAND_AS_LEFT
               : DEMAND_NOTHING;
}

/* A logger that opens its file only for the first line has looked at it to plan its rotation. */
static bool is_log_in_use(const char *path, unsigned facts)
{
    if (!(facts & FACT_FILE) || facts & (WAS_READ | FACT_NEW_FOR_COPY))
        return false;
    return facts & FACT_OWN ? facts & FACT_APPENDED && facts & FACT_OPEN_FOR_WRITING
                            : file_is_log(path);
}

static enum path_demand choose_demand(const char *path, unsigned facts)
{
    /* An engine needs its token only for a download. */
    const bool is_exempt = is_exempt_by_name(path, facts) ||
                           (facts & FACT_OF_ENGINE && (facts & FACT_OWN || is_token(path)));
    enum path_demand demand;

    if (facts & (FACT_ELSEWHERE | FACT_MAPPED | FACT_ALLOWED))
        return DEMAND_NOTHING;
    if (is_exempt)
        demand = DEMAND_NOTHING;
    else if (text_equal(path, LIBRARY_CACHE_PATH))
        demand =
            facts & (FACT_READ | FACT_OWN) && facts & FACT_FILE ? DEMAND_LIBRARIES : DEMAND_NOTHING;
    else if (path_is_cached(path, facts))
        demand = choose_for_cached(path, facts);
    else if (facts & FACT_OWN)
        demand = choose_for_own(facts);
    else /* If it was missing first, another program has created it during the start. */
        demand = facts & FACT_READ && facts & FACT_MISSED ? DEMAND_NEVER : DEMAND_AS_FOUND;
    return demand == DEMAND_NOTHING && is_log_in_use(path, facts) ? DEMAND_SAME_LOG : demand;
}

/* The program will write to a folder that it has prepared, and a database that it has open would
 * come back with all that was purged. */
static bool may_cache_lack(const char *path, unsigned facts)
{
    return path_is_cached(path, facts) && !(facts & FACT_READ && facts & FACT_OPEN_FOR_WRITING) &&
           (!(facts & FACT_PREPARED) || facts & (FACT_OF_ENGINE | FACT_NEW_FOR_COPY));
}

/* A restore brings an open file back. A running program has to do without its temporary files, too,
 * when they are cleaned up. */
struct path_rule path_rule_choose(const char *path, unsigned facts)
{
    const enum path_demand demand = choose_demand(path, facts);
    const bool is_dispensable =
        facts & FACT_OWN && (facts & FACT_ABOVE_OPTIONAL ||
                             (facts & (FACT_OPEN | FACT_TEMPORARY) && !(facts & FACT_READ)));

    return (struct path_rule){.demand = demand,
                              .may_be_missing =
                                  !(facts & FACT_DATABASE) &&
                                  (is_dispensable || demand == DEMAND_SAME_LOG ||
                                   facts & FACT_ENSURED || may_cache_lack(path, facts))};
}

json_t *path_rule_apply(json_t *entry, const char *path, unsigned facts)
{
    const struct path_rule rule = path_rule_choose(path, facts);
    json_t *log = json_object_get(entry, "log"), *chosen = NULL;
    const bool has_contents = rule.demand != DEMAND_SAME_LOG && fingerprint_exists(entry);
    const struct {
        const char *name;
        bool is_set;
    } members[] = {
        {"optional", rule.may_be_missing},
        {"own", facts & FACT_OWN},
        {"rewritten", has_contents && facts & FACT_OWN && rule.demand != DEMAND_AS_LEFT},
        {"unopened", has_contents && !(facts & (FACT_OWN | FACT_READ))},
    };

    if (rule.demand == DEMAND_SAME_LOG && log)
        chosen = json_build("{so ss sO}", "path", json_build_name(path), "type", READ_TYPE_FILE,
                            "log", log);
    else if (rule.demand != DEMAND_NOTHING && rule.demand != DEMAND_SAME_LOG &&
             (has_contents || json_object_get(entry, "type")))
        chosen = json_copy(entry);
    (void)json_object_set_new(chosen, "facts", json_integer(facts));
    for (size_t i = 0; i < sizeof members / sizeof *members; i++)
        if (members[i].is_set)
            (void)json_object_set_new(chosen, members[i].name, json_true());
    return chosen;
}
