# SPDX-License-Identifier: Apache-2.0
"""usage: embed-object.py OBJECT OUTPUT
Writes a C file with the bytes of the compiled trace.bpf.c, for trace.c."""
import pathlib
import sys

data = pathlib.Path(sys.argv[1]).read_bytes()
pathlib.Path(sys.argv[2]).write_text(
    "#include <stddef.h>\n"
    f"_Alignas(8) const unsigned char trace_object[] = {{{','.join(map(str, data))}}};\n"
    "const size_t trace_object_bytes = sizeof trace_object;\n", encoding="ascii")
