/* SPDX-License-Identifier: Apache-2.0 */
#include "host/reads/rules.h"

#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/model/fingerprint.h"
#include "host/compare/read-list.h"
#include "host/state/exemptions.h"

/* With any of these, the start depends on what was at the path before it. */
enum { WAS_WANTED = FACT_READ | FACT_MISSED | FACT_WOULD_FIND };

/* Poetry and uv keep whole environments in a cache, and programs keep their keys there. */
static bool is_more_than_cached(const char *path, unsigned facts)
{
    return text_ends_with(path, "/token") || exemption_find(EXEMPT_INSTALLED, path) ||
           (facts & FACT_FILE && facts & FACT_NAMED);
}

bool path_is_cached(const char *path, unsigned facts)
{
    return exemption_find(EXEMPT_HUB_MODEL, path) ||
           ((facts & FACT_IN_CACHE || exemption_find(EXEMPT_DOWNLOAD, path)) &&
            !is_more_than_cached(path, facts));
}

static struct path_rule find_exemption(const char *path, unsigned facts)
{
    const struct exemption *row = exemption_find(EXEMPT_ALWAYS, path);

    if (facts & FACT_ALLOWED)
        return (struct path_rule){.reason = "allowed to differ"};
    if (facts & FACT_ELSEWHERE)
        return (struct path_rule){.reason = "compared as a part of the model"};
    /* That comparison lets a temporary file differ, or puts it back, if the program writes it. */
    if (facts & FACT_MAPPED && !(facts & FACT_OWN && facts & (FACT_TEMPORARY | FACT_IN_SNAPSHOT)))
        return (struct path_rule){.reason = "compared as a mapped file"};
    if (facts & FACT_PRIVATE && exemption_find(EXEMPT_RANDOM, path))
        return (struct path_rule){.reason = "temporary, with a random name"};
    if (row || (facts & FACT_OF_ENGINE && (row = exemption_find(EXEMPT_OF_ENGINE, path))))
        return (struct path_rule){.reason = "exempt", .program = row->program};
    row = exemption_find(EXEMPT_COMPILED, path);
    if ((row || facts & FACT_IN_COMPILE_CACHE) && !is_more_than_cached(path, facts) &&
        !exemption_find(EXEMPT_HUB_MODEL, path))
        return (struct path_rule){.reason = "a compile cache",
                                  .program = row ? row->program : NULL};
    return (struct path_rule){0};
}

static enum path_demand choose_for_own(const char *path, unsigned facts)
{
    bool is_output;

    if (facts & FACT_READ)
        return DEMAND_AS_FOUND;
    if (!(facts & FACT_FILE)) /* Go and Python look for each folder that they make sure of */
        return DEMAND_AS_LEFT;
    /* Nothing shows what the program does when it finds the file, as with a mark of the first
     * start. But a download is what it has wanted to find. */
    if (facts & FACT_MISSED ||
        (facts & FACT_EXCLUSIVE && !(facts & (FACT_PRIVATE | FACT_OPEN | FACT_APPENDED))))
        return facts & FACT_READ_BACK || path_is_cached(path, facts) ? DEMAND_AS_LEFT
                                                                     : DEMAND_NEVER;
    if (facts & FACT_WOULD_FIND) /* a later start would append again, and read more */
        return facts & FACT_GROWN ? DEMAND_NEVER : DEMAND_AS_LEFT;
    /* What was there before has not mattered. But a copy may need what the start has left. */
    is_output = facts & (FACT_IN_SNAPSHOT | FACT_OF_ENGINE) ||
                (!(facts & FACT_READ_BACK) &&
                 (facts & (FACT_APPENDED | FACT_OPEN_FOR_WRITING) ||
                  exemption_find(EXEMPT_LOG, path) || path_is_cached(path, facts)));
    return !is_output ? DEMAND_AS_LEFT : facts & FACT_EXCLUSIVE ? DEMAND_NOT_TAKEN : DEMAND_NOTHING;
}

static enum path_demand choose_demand(const char *path, unsigned facts)
{
    const bool lasts = facts & FACT_FILE && !(facts & (FACT_NEW_FOR_COPY | FACT_IN_SNAPSHOT));

    if (facts & FACT_FILE && facts & (FACT_READ | FACT_OWN) &&
        exemption_find(EXEMPT_LIBRARIES, path))
        return DEMAND_LIBRARIES;
    if (facts & FACT_OWN) {
        const enum path_demand demand = choose_for_own(path, facts);

        return demand == DEMAND_NOTHING && lasts && facts & FACT_APPENDED &&
                       facts & FACT_OPEN_FOR_WRITING
                   ? DEMAND_SAME_LOG
                   : demand;
    }
    /* A logger that opens its file only later has looked at it to plan its rotation. */
    if (facts & FACT_FILE && !(facts & WAS_WANTED) && exemption_find(EXEMPT_LOG, path))
        return lasts ? DEMAND_SAME_LOG : DEMAND_NOTHING;
    /* If it was missing first, another program has created it during the start. */
    return facts & FACT_READ && facts & FACT_MISSED ? DEMAND_NEVER : DEMAND_AS_FOUND;
}

/* Returns NULL if it has to be there. The program will write to a folder that it has prepared, and
 * a database that it has open would come back with all that was purged. A running program has to do
 * without its temporary files, too, when they are cleaned up. */
static const char *explain_absence(const char *path, unsigned facts)
{
    /* A program knows the lock that it keeps open by its inode, and would not release another. */
    const bool is_lock = facts & FACT_FILE && facts & FACT_EXCLUSIVE && facts & FACT_OPEN &&
                         !(facts & (FACT_PRIVATE | FACT_MAPPED));

    if (is_lock || facts & FACT_DATABASE)
        return NULL;
    if (facts & FACT_ENSURED)
        return "the start would create it";
    if (facts & FACT_READ && facts & FACT_OPEN_FOR_WRITING)
        return NULL;
    if (path_is_cached(path, facts) &&
        (!(facts & FACT_PREPARED) || facts & (FACT_OF_ENGINE | FACT_NEW_FOR_COPY)))
        return "in a download cache";
    if (!(facts & FACT_OWN) || facts & FACT_READ)
        return NULL;
    if (facts & (FACT_OPEN | FACT_IN_SNAPSHOT))
        return "a restore creates it";
    if (facts & FACT_TEMPORARY && (facts & FACT_NEW_FOR_COPY || !(facts & FACT_WOULD_FIND)))
        return "temporary";
    if (facts & FACT_ABOVE_OPTIONAL)
        return "its files may be missing";
    return !(facts & (FACT_MISSED | FACT_EXCLUSIVE)) && exemption_find(EXEMPT_PID_FILE, path)
               ? "a process id"
               : NULL;
}

struct path_rule path_rule_choose(const char *path, unsigned facts)
{
    struct path_rule rule = find_exemption(path, facts);

    if (rule.reason)
        return rule;
    rule.demand = choose_demand(path, facts);
    rule.reason = rule.demand == DEMAND_NOTHING    ? "only written"
                  : rule.demand == DEMAND_SAME_LOG ? "a log"
                                                   : explain_absence(path, facts);
    rule.may_be_missing = rule.reason != NULL;
    return rule;
}

json_t *path_rule_apply(json_t *entry, const char *path, unsigned facts, struct path_rule rule)
{
    const bool is_bare = rule.demand == DEMAND_SAME_LOG || rule.demand == DEMAND_NOT_TAKEN;
    const char *kept = rule.demand == DEMAND_SAME_LOG ? "log" : "created";
    const bool has_contents = !is_bare && fingerprint_exists(entry);
    json_t *chosen = NULL;
    const struct {
        const char *name;
        bool is_set;
    } members[] = {
        {"optional", rule.may_be_missing},
        {"own", facts & FACT_OWN},
        {"rewritten", has_contents && facts & FACT_OWN && rule.demand != DEMAND_AS_LEFT},
        {"unopened", has_contents && !(facts & (FACT_OWN | FACT_READ))},
    };

    if (is_bare && json_object_get(entry, kept))
        chosen =
            json_build("{so ss sO sO*}", "path", json_build_name(path), "type", READ_TYPE_FILE,
                       kept, json_object_get(entry, kept), "mode", json_object_get(entry, "mode"));
    else if (rule.demand != DEMAND_NOTHING && !is_bare &&
             (has_contents || json_object_get(entry, "type") || json_object_get(entry, "bytes")))
        chosen = json_copy(entry);
    if (facts & FACT_OWN && facts & FACT_MAPPED) { /* such writes may leave its times */
        (void)json_object_del(chosen, "stamp");
        (void)json_object_del(chosen, "ctime");
    }
    (void)json_object_set_new(chosen, "facts", json_integer(facts));
    for (size_t i = 0; i < sizeof members / sizeof *members; i++)
        if (members[i].is_set)
            (void)json_object_set_new(chosen, members[i].name, json_true());
    return chosen;
}
