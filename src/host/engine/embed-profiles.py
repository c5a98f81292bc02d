# SPDX-License-Identifier: Apache-2.0
"""usage: embed-profiles.py OUTPUT.c DEPFILE

Writes the C file that defines what built-in.h declares, from all files of profiles/."""
import json
import pathlib
import sys

output, depfile = map(pathlib.Path, sys.argv[1:])
folder = pathlib.Path(__file__).with_name("profiles")
# Of several engines in one workload, --engine auto takes the first in this order. So vLLM comes before a llama.cpp.
paths = sorted(folder.glob("*.json"), reverse=True)
profiles = [{"name": path.stem, **json.loads(path.read_text(encoding="utf-8"))} for path in paths]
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
