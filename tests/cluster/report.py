# SPDX-License-Identifier: Apache-2.0
"""The report of the suites of a cluster. Their tests share it, and go on with what those before have left,
so the suites run them in their order."""
import harness

STORIES, DEPTH = "stories", "depth"


def story(test):
    """A test of `make test` (stories.py). Those without a mark are in `make test-long`."""
    test.tiers = {STORIES}
    return test


def shared_story(test):
    """A story that `make test-long` runs, too, because its tests need what this one leaves."""
    test.tiers = {STORIES, DEPTH}
    return test


def by_name(test):
    """A test that runs only when the command line names it."""
    test.tiers = set()
    return test


class Report(harness.Report):
    """words: one of them is in the name of each test that runs. Without any, those of the tier run."""

    def __init__(self, words, tier=DEPTH):
        super().__init__()
        self.words, self.tier = words, tier

    def wants(self, test, variant=None):
        if not self.words:
            return self.tier in getattr(test, "tiers", {DEPTH})
        name = f"{test.__name__}_{variant}" if variant else test.__name__
        return any(word in name for word in self.words)

    def run(self, function, *arguments, variant=None):
        """variant: of a test that is run several times; its name ends with it. Returns whether it has not failed."""
        title = f"{variant}: {function.__doc__}" if variant else function.__doc__
        return not self.wants(function, variant) or super().run(title, function, *arguments)

    def run_all(self, tests, *arguments, variant=None):
        """Returns whether none has failed."""
        results = [self.run(test, *arguments, variant=variant) for test in tests]
        return all(results)
