#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: a binary that is linked to the last release keeps running, as long as the soname is the same.
# No function is removed or given another type, and a struct only turns reserved words into fields.
#   PREFIX=where/make/install/put/it check-abi.sh RELEASED-PREFIX
# Exit status: 0 when all holds; 77 if no release has this soname yet; else 1.
set -uo pipefail
released=${1:?the installation of the last release}
command -v abidiff >/dev/null || { echo "abidiff is not installed"; exit 77; }
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
soname_in() { find "$1" -name 'libskein.so.*' ! -name '*.so.*.*' -printf '%f'; }
soname=$(soname_in "$PREFIX")
[ -n "$soname" ] || { echo "FAULT: libskein.so is not installed"; exit 1; }
[ "$soname" = "$(soname_in "$released")" ] || { echo "no release has $soname yet"; exit 77; }

faults=0
fault() { echo "FAULT: $*"; faults=$((faults + 1)); }
includes() { find "$1/include" -name '*.h' ! -path '*/skein/unstable/*' -printf '#include <%P>\n' | sort; }

# The compiler reads the release's prototypes after today's, which needs no debug information.
includes "$released" | gcc -I"$released/include" -fsyntax-only -aux-info "$dir/all" -x c - || exit 1
grep -v /skein/unstable/ "$dir/all" | grep -oP '/skein/\S+ \*/ \Kextern .*' >"$dir/prototypes" || exit 1
includes "$PREFIX" | cat - "$dir/prototypes" | gcc -I"$PREFIX/include" -fsyntax-only -x c - 2>"$dir/report" ||
    fault "types differ from those of the release: $(grep -m 5 error "$dir/report")"

# A function may move between the parts, because libskein.so loads all of them.
removed=$(comm -23 <(grep -oP '\bskein_[a-z]\w*(?= \([^*])' "$dir/prototypes" | sort -u) \
    <(find "$PREFIX" -name 'libskein*.so.*' ! -name '*.py' -exec nm -D --defined-only {} + | grep -oP ' \Kskein_\w+' | sort -u))
[ -z "$removed" ] || fault "removed since the release: $(head -n 5 <<<"$removed")"

{
    printf '[suppress_function]\nsymbol_name_regexp = ^skein__\n[suppress_variable]\nsymbol_name_regexp = ^skein__\n'
    printf '[suppress_function]\nchange_kind = deleted-function\nsymbol_name_regexp = .\n'
    # abidiff knows a public header only by its base name, which private ones such as msg/socket.h share.
    printf '[suppress_type]\nsource_location_not_regexp = include/skein/(test/)?[^/]*$\n'
    # The backend is opaque to programs, but the rule above misses the enum behind it.
    printf '[suppress_type]\nname_regexp = ^(skein_)?backend(_op|_ops|_op_kind)?$\ndrop = yes\n'
} >"$dir/internal"
# These lines of a report describe new fields in place of reserved words, and new enumerators. A
# suppression cannot say that, because it would hide every other change of the same struct.
cat >"$dir/harmless" <<'LINES'
^$
summary:
^'(struct|enum) .*' changed:$
^  type size hasn't changed$
^  [0-9]+ (data member|enumerator) insertions?:$
^    '.*'(, at offset| value)
^  there are data member changes:$
^    type '.*' of '.*::reserved' changed:$
^      +(type name|array type)\b
^    and offset changed\b
^    type 'struct [^']*' of '[^']*' changed, as reported earlier$
LINES
while read -r old; do
    new=$(find "$PREFIX" -name "${old##*/}")
    [ -n "$new" ] || { fault "${old##*/} is not installed"; continue; }
    abidiff --no-added-syms --leaf-changes-only --drop-private-types --suppressions "$dir/internal" \
        --headers-dir1 "$released/include" --headers-dir2 "$PREFIX/include" "$old" "$new" >"$dir/report" 2>&1
    status=$?
    ((status & 3)) && fault "abidiff failed: $(head -n 3 "$dir/report")"
    if grep -qvEf "$dir/harmless" "$dir/report"; then
        fault "${old##*/} differs from that of the release: $(head -n 40 "$dir/report")"
    fi
done < <(find "$released" -name 'libskein-*.so.*' ! -name '*.so.*.*')
[ "$faults" = 0 ] && echo "ok: $(wc -l <"$dir/prototypes") functions have kept their types"
