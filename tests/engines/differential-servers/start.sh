#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# usage: start.sh SERVER
# An entry point as images have them. It renders the settings of a server with the help of other programs.
echo starting >>"$LOG"
PATH=$PWD/local/bin:$PWD/bin:$PATH
value=none
# shellcheck source=/dev/null
[ ! -f env.sh ] || . ./env.sh
cd app || exit
{
    echo "$value ${MODE:-}"
    if command -v helper >/dev/null; then helper; fi
    for part in parts/*.conf; do
        [ ! -f "$part" ] || cat "$part"
    done
    (cd ../extra 2>/dev/null && cat banner 2>/dev/null)
} >rendered
exec "$1" rendered
