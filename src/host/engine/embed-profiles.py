# SPDX-License-Identifier: Apache-2.0
"""usage: embed-profiles.py OUTPUT.c DEPFILE

Writes the C file that defines what built-in.h declares, from all files of profiles/."""
import json
import pathlib
import sys
from typing import Any

# What a program takes from the profile of the engine that it `wraps`. It has none of that engine's routes.
WRAPPED_MEMBERS = ("variables", "oneMachine", "unsupported", "configFlags")


def read_profile(path: pathlib.Path) -> dict[str, Any]:
    """Its own rules add to those of a wrapped engine. Its other members replace, and null removes."""
    own = json.loads(path.read_text(encoding="utf-8"))
    engine = read_profile(path.with_name(f"{own.pop('wraps')}.json")) if "wraps" in own else {}
    profile: dict[str, Any] = {"name": path.stem, **{key: engine.get(key) for key in WRAPPED_MEMBERS}, **own}
    profile["unsupported"] = engine.get("unsupported", []) + own.get("unsupported", []) or None
    return {key: value for key, value in profile.items() if value is not None}


output, depfile = map(pathlib.Path, sys.argv[1:])
folder = pathlib.Path(__file__).with_name("profiles")
# Of several engines in one workload, --engine auto takes the first in this order. So vLLM comes before a llama.cpp.
paths = sorted(folder.glob("*.json"), reverse=True)
profiles = [read_profile(path) for path in paths]
choices = ["auto", *(path.stem for path in paths), "none"]
# The texts are ASCII, so that their JSON strings are also C strings.
texts = "".join(f"    {json.dumps(json.dumps(profile, separators=(',', ':')))},\n" for profile in profiles)
output.write_text(f"""#include <stddef.h>

#include "host/engine/built-in.h"

const char *const built_in_profiles[] = {{
{texts}    NULL,
}};

const char *const built_in_choices[] = {{{", ".join(map(json.dumps, choices))}, NULL}};
const char built_in_choice_list[] = "{"|".join(choices)}";
""", encoding="utf-8")
# The time of the folder changes when a profile is added.
inputs = " ".join(str(path).replace(" ", "\\ ") for path in [folder, *paths])
depfile.write_text(f"{output}: {inputs}\n", encoding="utf-8")
