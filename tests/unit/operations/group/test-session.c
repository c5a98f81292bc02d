/* SPDX-License-Identifier: Apache-2.0 */
/* Members in processes of their own, with random pauses and failures. $GROUP_SCHEDULES: how many.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>

#include "base/basic/text.h"
#include "fixture.h"
#include "operations/group/session.h"

enum { MEMBERS_MAXIMUM = 5, STEPS = 4, SECONDS = 60 };
enum outcome { COMMITTED, CANCELLED, IN_DOUBT, WRONG };

struct schedule {
    unsigned seed, size;
    unsigned failing, step; /* this member ends before that step; STEPS: after all of them */
    bool killed;
};

static enum outcome run_member(const char *store, const struct schedule *schedule, unsigned rank)
{
    const struct group_request request = {.store = fixture_store(store),
                                          .name = "g",
                                          .member = {rank, schedule->size},
                                          .timeout_seconds = SECONDS};
    CLEANUP(error_done) struct error error = ERROR_INIT;
    unsigned seed = schedule->seed * MEMBERS_MAXIMUM + rank;
    struct group *group;
    int r = 0;

    if (group_join(&request, &group, NULL) < 0)
        return WRONG;
    for (unsigned step = 0; r == 0 && step <= STEPS; step++) {
        json_auto_t *value = json_integer(100 * step + rank), *values = NULL;
        bool ends = rank == schedule->failing && step == schedule->step;

        (void)usleep((unsigned)rand_r(&seed) % 3000);
        if (ends && schedule->killed)
            (void)raise(SIGKILL);
        if (step < STEPS)
            r = ends ? error_set(&error, "injected", ECANCELED, "on purpose")
                     : group_exchange(group, value, SECONDS, &values, &error);
        for (unsigned i = 0; values && i < schedule->size; i++) {
            if (json_integer_value(json_array_get(values, i)) != 100 * step + i)
                return WRONG;
        }
    }
    group_leave(group, &error);
    if (error_is(&error, "group-timeout"))
        return WRONG;
    return r == 0 ? COMMITTED : r == -ECANCELED ? CANCELLED : IN_DOUBT;
}

static void run_schedule(const char *store, const struct schedule *schedule)
{
    unsigned seen[WRONG + 1] = {0};
    bool fails = schedule->step < STEPS;
    pid_t members[MEMBERS_MAXIMUM];
    int status;

    for (unsigned rank = 0; rank < schedule->size; rank++) {
        members[rank] = fork();
        if (members[rank] == 0)
            _exit((int)run_member(store, schedule, rank));
    }
    for (unsigned rank = 0; rank < schedule->size; rank++) {
        assert_int_equal(waitpid(members[rank], &status, 0), members[rank]);
        seen[WIFEXITED(status)             ? WEXITSTATUS(status)
             : WTERMSIG(status) == SIGKILL ? IN_DOUBT
                                           : WRONG]++;
    }
    while (wait(NULL) > 0)
        ;
    if (seen[WRONG] || seen[fails ? COMMITTED : CANCELLED] ||
        (!fails && !schedule->killed && seen[IN_DOUBT]))
        fail_msg("seed %u: %u committed, %u cancelled, %u in doubt, %u wrong", schedule->seed,
                 seen[COMMITTED], seen[CANCELLED], seen[IN_DOUBT], seen[WRONG]);
}

static void members_agree(void **state)
{
    const char *wanted = getenv("GROUP_SCHEDULES");
    char *store = fixture_root();
    int count = 100;

    (void)state;
    assert_int_equal(prctl(PR_SET_CHILD_SUBREAPER, 1), 0); /* for the guards of killed members */
    assert_true(!wanted || text_to_int(wanted, &count) == 0);
    for (unsigned seed = 1; seed <= (unsigned)count; seed++) {
        unsigned random = seed;
        struct schedule schedule = {.seed = seed,
                                    .size = 1 + (unsigned)rand_r(&random) % MEMBERS_MAXIMUM};

        schedule.failing = (unsigned)rand_r(&random) % schedule.size;
        schedule.step = (unsigned)rand_r(&random) % (STEPS + 1);
        /* Before the first step, the others might wait for it to join again. */
        schedule.killed = schedule.step > 0 && rand_r(&random) % 2;
        run_schedule(store, &schedule);
    }
    fixture_root_remove(store);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(members_agree)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
