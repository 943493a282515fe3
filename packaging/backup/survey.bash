# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2034,SC2154 # it shares variables with skein-backup
# Part of skein-backup: what the shipped history holds, judged by the names of its files.
#
# history/TIMELINE/ has a file `cursor`, and pieces called NUMBER_FROM_UNTIL_TAG.KIND[.age]:
#   start  a backup, with which a chain begins
#   log    the writes after the piece with the number before
#   base   a backup beside the chain, which the logs with higher numbers continue

STAMP='[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{6}\.[0-9]{3}Z'

stamp_of() { TZ=UTC0 printf '%(%Y-%m-%dT%H%M%S)T.%03dZ' $(($1 / 1000)) $(($1 % 1000)); }
readable() { echo "${1:0:13}:${1:13:2}:${1:15}"; }
ms_of() { date -d "$(readable "$1")" +%s%3N; }

# Runs rclone, for which a file or a folder that does not exist is empty.
read_remote() {
    local status=0
    run rclone "$@" 2>"$work/errors" || status=$?
    [[ $status == [34] ]] && return
    cat "$work/errors" >&2
    return $status
}

# list_folder FOLDER: prints "BYTES NAME" for each file, and "-1 NAME/" for each folder.
list_folder() {
    if ! is_local; then
        read_remote lsf --format sp --separator ' ' "$place$1"
    elif [ -e "$place$1" ]; then
        find -L "$place$1" -ignore_readdir_race -mindepth 1 -maxdepth 1 \
            -type d -printf '-1 %f/\n' -o -printf '%s %f\n'
    fi
}

find_timelines() {
    list_folder history/ >"$work/folder" || return
    mapfile -t timelines < <(sed -nE 's|^-?[0-9]+ ([0-9a-f]{32})/$|\1|p' "$work/folder")
}

# read_cursor TIMELINE [FILE]: sets `last_name` to its newest piece and writes FILE, by default
# $work/cursor. Without a cursor it sets that to "".
read_cursor() {
    local path=${place}history/$1/cursor checksum=
    if ! is_local; then
        read_remote cat "$path"
    elif [ -e "$path" ]; then
        cat "$path"
    fi >"$work/stored" || return
    last_name=
    [ -s "$work/stored" ] || return 0
    { read -r checksum _ && read -r last_name && cat >"${2:-$work/cursor}"; } <"$work/stored" || true
    [[ "$checksum  -" != "$(tail -n +2 "$work/stored" | sha256sum)" || $last_name != *_${1:0:8}.* ]] || return 0
    say 4 "history/$1/cursor is damaged or foreign, so it is not known whether later pieces are missing"
    last_name=
}

# Writes $work/pieces, with a line "TIMELINE NUMBER KIND FROM UNTIL BYTES NAME" for each, and one of
# the kind `anchor` for each cursor. From that it writes $work/ranges, with these lines:
#   range TIMELINE FROM UNTIL NUMBER LAST NAME  the backup NAME, continued up to the log LAST
#   missing TIMELINE FROM UNTIL TEXT...
#   span TIMELINE FROM UNTIL BEGUN LAST         all of it; BEGUN is when its first piece was made
survey() {
    local one name piece
    find_timelines || return
    : >"$work/pieces"
    : >"$work/foreign"
    for one in "${timelines[@]}"; do
        # In this order, because a cursor is stored after its piece.
        read_cursor "$one" && list_folder "history/$one/" >"$work/folder" || return
        [ -z "$last_name" ] || echo "0 ${last_name%%_"${one:0:8}".*}_${one:0:8}.anchor" >>"$work/folder"
        piece="^(-?[0-9]+) (([0-9]{10})_($STAMP)_($STAMP)_${one:0:8}\.(start|log|base|anchor)(\.age)?)$"
        sed -nE "s/$piece/$one \3 \6 \4 \5 \1 \2/p" "$work/folder" >>"$work/pieces"
        sed -E "/$piece/d; /^[0-9]+ (cursor$|cursor\..*partial$|\.skein-backup\.)/d; s|^[^ ]* |history/$one/|" \
            "$work/folder" >>"$work/foreign"
    done
    while read -r name; do
        say 4 "${name@Q} is foreign: it is no piece of that timeline, and is neither used nor removed"
    done < <(head -n 20 "$work/foreign")
    sort -k1,2 -s -k3,3r -k5,5 -o "$work/pieces" "$work/pieces" && awk '
        function later(a, b) { return a > b ? a : b }
        function end_chain(i) {
            for (i = 1; i <= count; i++)
                print "range", line, from[i], later(until[i], number[i] < last ? reach : ""),
                    number[i], last, name[i]
            count = 0
        }
        function end_timeline() {
            end_chain()
            if (line != "") print "span", line, first, newest, begun, last
        }
        $1 "" != line {
            end_timeline()
            line = $1 ""; first = $4; begun = newest = reach = $5; last = $2 + 0
            if ($3 == "log" || $3 == "anchor")
                print "missing", line, $4, $5, "the backup before piece " last " is missing"
        }
        {
            is_link = $3 == "start" || $3 == "log"
            needed = $2 - is_link
            has_hole = needed > last || ($3 == "anchor" && $5 > reach)
            if (has_hole || $3 == "start") end_chain()
            if (has_hole)
                print "missing", line, reach, is_link ? $4 : $5,
                    needed <= last + 1 ? "piece " needed " is missing" : "pieces " last + 1 " to " needed " are missing"
            if (is_link || has_hole) reach = later(reach, $5)
            last = $2 + 0; newest = later(newest, $5)
        }
        $3 == "start" || $3 == "base" {
            count++; from[count] = $4; until[count] = $5; number[count] = last; name[count] = $7
        }
        END { end_timeline() }' "$work/pieces" >"$work/ranges"
}

# Prints $work/ranges for a person.
print_times() {
    awk '
        function readable(t) { return substr(t, 1, 13) ":" substr(t, 14, 2) ":" substr(t, 16) }
        function show(a, b, text) {
            lines[++count] = substr($2, 1, 8) "  " readable(a) "  " readable(b) "  " text
        }
        function flush(next_from) {
            if (until != "") show(from, until, "can be restored")
            if (missing != "") show(until != "" ? until : missing_from, next_from, missing)
            else if (until != "" && next_from > until) show(until, next_from, "gap: it was not shipped")
            until = missing = ""
        }
        $1 == "missing" {
            if (missing == "") missing_from = $3
            missing = missing (missing == "" ? "" : ", ") substr($0, index($0, $4 " " $5) + length($4) + 1)
        }
        $1 == "range" {
            if (until == "" || missing != "" || $3 > until) { flush($3); from = $3 }
            if ($4 > until) until = $4
        }
        $1 == "span" {
            flush($4)
            for (i = 1; i <= count; i++) print $5, lines[i]
            count = 0
        }' "$work/ranges" | sort -s -k1,1 | cut -d ' ' -f 2-
}

survey_or_fail() {
    survey || fail "cannot list BACKUP_TO"
    [ -s "$work/ranges" ] || fail "there is no history in BACKUP_TO; skein-backup ship stores it"
}

list_times() {
    open_work "${TMPDIR:-/var/tmp}"
    survey_or_fail
    printf '%-8s  %-24s  %s\n' timeline from until
    print_times
    ! grep -q '^missing' "$work/ranges" || exit 2
}
