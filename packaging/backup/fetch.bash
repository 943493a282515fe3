# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2034,SC2154 # it shares variables with skein-backup
# Part of skein-backup: a backup from the shipped history. This chooses and downloads the pieces.
# skein snapshot then checks their content.

# The time after a moment in which its transactions end.
MARGIN_MS=10000

# refuse TEXT [STATUS]
refuse() {
    say 3 "$1; BACKUP_TO has:"
    print_times >&2
    exit "${2:-1}"
}

# choose_timeline STAMP|latest PREFIX: sets `timeline`, and `moment` to a stamp. Timelines that ran
# at the same time are different clusters, and only the operator knows which is meant.
choose_timeline() {
    local found
    mapfile -t found < <(grep "^span $2" "$work/ranges" | sort -k4,4r | awk -v at="$1" '
        at == "latest" && NR == 1 { begun = $5 }
        at == "latest" ? $4 >= begun : $3 <= at && at <= $4 { print $2, $4 }')
    grep -q "^span $2" "$work/ranges" || refuse "there is no timeline $2"
    [ ${#found[@]} -gt 0 ] || refuse "$(readable "$1") is outside the shipped history"
    [ ${#found[@]} -eq 1 ] || refuse "several timelines were shipped at that time; choose one with --timeline"
    read -r timeline moment <<<"${found[0]}"
    [ "$1" = latest ] || moment=$1
}

# Writes $work/wanted: the newest backup that leads to `moment`, and the logs after it.
choose_pieces() {
    local number last name missing enough
    read -r number last name < <(awk -v line="$timeline" -v at="$moment" '
        $1 == "range" && $2 "" == line && $3 <= at && at <= $4 { found = $5 " " $6 " " $7 }
        END { print found }' "$work/ranges")
    if [ -z "$name" ]; then
        missing=$(awk -v line="$timeline" -v at="$moment" '
            $2 "" == line && $3 <= at && ($1 == "missing" || $1 == "range") { kind = $1 }
            END { print kind }' "$work/ranges")
        [ "$missing" != missing ] || refuse "$(readable "$moment") needs pieces that are missing" 2
        refuse "$(readable "$moment") lies in a gap"
    fi
    echo "$name" >"$work/wanted"
    enough=$(stamp_of $(($(ms_of "$moment") + MARGIN_MS)))
    while read -r _ _ name _ missing; do
        [[ $name < $moment || $name > $enough ]] || say 4 "shortly after that time, $missing"
    done < <(grep "^missing $timeline" "$work/ranges")
    awk -v line="$timeline" -v after="$number" -v last="$last" -v enough="$enough" '
        $1 "" == line && $3 == "log" && $2 > after + 0 && $2 <= last + 0 {
            print $7
            if ($5 >= enough) last = $2
        }' "$work/pieces" >>"$work/wanted"
}

# Fills $work/history. It returns 1 if a piece has gone since it was listed.
download() {
    local name from=${place}history/$timeline to=$work/history
    rm -rf "$to" "$work/download"
    mkdir "$to" "$work/download" || exit
    name=$(grep -m 1 '\.age$' "$work/wanted") && need_identity "$name"
    if ! is_local; then
        run rclone copy --no-traverse --files-from-raw "$work/wanted" "$from" "$work/download" ||
            { say 4 "cannot download from history/$timeline" && return 1; }
        from=$work/download
    fi
    while read -r name; do
        [ -f "$from/$name" ] || { say 4 "history/$timeline/$name is missing" && return 1; }
        if [[ $name == *.age ]]; then
            age --decrypt --identity "$BACKUP_IDENTITY" <"$from/$name" >"$to/$name" ||
                fail "cannot decrypt history/$timeline/$name: it is damaged, or for another key" 2
        elif is_local; then
            cp "$from/$name" "$to" || return
        else
            mv "$from/$name" "$to" || return
        fi
        rm -f "$work/download/$name"
    done <"$work/wanted"
}

# fetch_at TIME TIMELINE FOLDER [OPTION...]: the timeline and the folder may be empty.
fetch_at() {
    local at=$1 prefix=$2 into=$3 wanted=latest ms attempt
    shift 3
    open_work "${TMPDIR:-/var/tmp}"
    if [ "${at,,}" != latest ]; then
        ms=$(skein history time "$at") || exit
        wanted=$(stamp_of "$ms")
        # "10 minutes ago" must not move while the pieces are downloaded.
        [[ ${at,,} == *before* ]] || printf -v at '@%d.%03d' $((ms / 1000)) $((ms % 1000))
    fi
    # The shipper replaces the piece of an idle cluster, and removes old ones.
    for attempt in 1 2 3 4 5; do
        survey_or_fail
        choose_timeline "$wanted" "$prefix"
        choose_pieces
        download && break
        [ "$attempt" -lt 5 ] || fail "cannot fetch the history"
    done
    if [ -n "$into" ]; then
        mv -T "$work/history" "$into" || fail "cannot create $into"
        say 6 "$into has the history of timeline ${timeline:0:8} that leads to $(readable "$moment"), NOT encrypted"
        return
    fi
    say 6 "replaying timeline ${timeline:0:8} up to $(readable "$moment"); pieces: $(wc -l <"$work/wanted")"
    run skein snapshot save - --at "$at" --history "$work/history" "$@" || exit
}
