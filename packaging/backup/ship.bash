# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2034,SC2154 # it shares variables with skein-backup
# Part of skein-backup: shipping the history, and removing what is old.
#
# The shipper keeps nothing but one piece: the nodes keep the history, and the place the cursor. The
# cursor moves only after its piece is stored, so a crash at worst stores some writes twice.
#   timeline, number, last_name, last_ms  of the newest stored piece; $work/cursor is its end
#   $work/before                          its beginning, while it has no writes and may be replaced

GAP=3 OTHER_TIMELINE=4 # statuses of skein history export
IDLE_BYTES_MAX=32768 # beside each partition's mark and line of the cursor
PARTITION_BYTES=160
LARGE_BYTES=$((32 << 20))
BASE_EVERY_MS=$((24 * 3600 * 1000))

# export_piece OPTION...: writes $work/piece and $work/next, and sets `piece` to what they hold.
export_piece() {
    local status=0 text field='"([a-z_]+)": *"?([0-9a-z]+)'
    rm -f "$work"/piece "$work"/piece.* "$work/next"
    run skein history export "$work/piece" --cursor "$work/next" --json "$@" \
        >"$work/reply" 2>"$work/complaint" || status=$?
    [ $status -eq $OTHER_TIMELINE ] || cat "$work/complaint" >&2
    [ $status -eq 0 ] || return $status
    piece=()
    text=$(<"$work/reply")
    while [[ $text =~ $field ]]; do
        piece[${BASH_REMATCH[1]}]=${BASH_REMATCH[2]}
        text=${text#*"${BASH_REMATCH[0]}"}
    done
}

# persist COMMAND...: repeats it until it succeeds.
persist() {
    until "$@"; do
        [ "$mode" != once ] || return 1
        is_failing=yes
        run sleep "$retry_s"
    done
}

store_or_say() { store "$@" || { say 3 "$2 was not stored" && return 1; }; }

# store_piece NUMBER KIND: sets `stored_name`.
store_piece() {
    printf -v stored_name '%010d_%s_%s_%s.%s' "$1" "$(stamp_of "${piece[from_ms]}")" \
        "$(stamp_of "${piece[until_ms]}")" "${piece[timeline]:0:8}" "$2$suffix"
    if [ -n "$suffix" ]; then
        run age "${recipients[@]}" --output "$work/piece.age" "$work/piece" && rm "$work/piece" || return
    fi
    persist store_or_say "$work/piece$suffix" "history/${piece[timeline]}/$stored_name" || return
    rm "$work/piece$suffix"
    [ "$2" != log ] || return 0
    say 6 "stored the backup history/${piece[timeline]}/$stored_name, $secrecy"
    record_backup "history-$(stamp_of "${piece[until_ms]}")"
}

# extend NUMBER KIND: stores the exported piece as the end of the chain.
extend() {
    store_piece "$@" || return
    # A new file each time, because a local place may have a link to the last.
    rm -f "$work/stored"
    { echo "$stored_name" && cat "$work/next"; } >"$work/content" &&
        { sha256sum <"$work/content" && cat "$work/content"; } >"$work/stored" &&
        persist store_or_say "$work/stored" "history/${piece[timeline]}/cursor" || return
    rm "$work/stored"
    timeline=${piece[timeline]} number=$1 last_name=$stored_name last_ms=${piece[until_ms]}
}

begin_chain() {
    local newest last=0
    timeline=
    rm -f "$work/before"
    survey && export_piece || return
    read -r _ _ _ newest _ last < <(grep "^span ${piece[timeline]}" "$work/ranges") || true
    extend $((${last:-0} + 1)) start || return
    mv "$work/next" "$work/cursor"
    say 6 "shipping timeline ${timeline:0:8} from $(readable "$(stamp_of "${piece[from_ms]}")")"
    [[ -n $newest && $newest < $(stamp_of "${piece[from_ms]}") ]] || return 0
    gap=("${piece[from_ms]}" "$(ms_of "$newest")")
    say 3 "gap: the times from $(readable "$newest") until then were not shipped, and cannot be restored"
}

# Stores what follows the cursor. It returns GAP or OTHER_TIMELINE as the export does.
continue_chain() {
    local status=0 idle_name=$last_name idle_ms=$last_ms idle_bytes_max
    if [ -e "$work/before" ]; then
        export_piece --after "$work/before" || status=$?
        # The nodes may have dropped what the idle piece holds, and yet keep all that follows it.
        [[ $status != "$GAP" && $status != "$OTHER_TIMELINE" ]] || rm "$work/before"
    fi
    if [ -e "$work/before" ]; then
        [ $status -eq 0 ] && extend "$number" log || return 1
        [ "$last_ms" -le "$idle_ms" ] || remove "history/$timeline/$idle_name" || true
    else
        export_piece --after "$work/cursor" || return
        extend $((number + 1)) log || return 1
        mv "$work/cursor" "$work/before"
    fi
    mv "$work/next" "$work/cursor"
    idle_bytes_max=$((IDLE_BYTES_MAX + PARTITION_BYTES * $(wc -l <"$work/cursor")))
    [[ ${piece[data]} == false && ${piece[bytes]} -lt $idle_bytes_max ]] || rm "$work/before"
}

# Continues the chain whose cursor the cluster accepts.
resume() {
    local one until status
    find_timelines || return 1
    for one in "${timelines[@]}"; do
        read_cursor "$one" || return 1
        [ -n "$last_name" ] || continue
        IFS=_ read -r number _ until _ <<<"$last_name"
        number=$((10#$number)) last_ms=$(ms_of "$until") status=0
        continue_chain || status=$?
        [ $status -ne $OTHER_TIMELINE ] || continue
        [[ $status -ne 0 || $SECONDS -lt $warned_until_s ]] || say 6 "continuing timeline ${one:0:8} from $(readable "$until"), $secrecy"
        return $status
    done
    return $OTHER_TIMELINE
}

# Notices a second shipper by its cursor, and continues after that if it is further. Two that each
# went on from their own would give the same numbers to different times, and retention goes by those.
follow_other_shipper() {
    local own=$last_name last_name
    read_cursor "$timeline" /dev/null 2>/dev/null && [[ -n $last_name && $last_name != "$own" ]] || return 0
    if [ $SECONDS -ge "$warned_until_s" ]; then
        say 4 "another skein-backup ship has stored this history in BACKUP_TO; run only one"
        warned_until_s=$((SECONDS + 3600))
    fi
    rm -f "$work/before"
    [[ $last_name < $own ]] || timeline=
}

ship_round() {
    local status=$OTHER_TIMELINE
    [ -z "$timeline" ] || follow_other_shipper
    [ -z "$timeline" ] || { continue_chain && return; } || status=$?
    if [ $status -eq $OTHER_TIMELINE ]; then
        timeline=
        resume && return
        status=$?
    fi
    if [[ $status != "$GAP" && $status != "$OTHER_TIMELINE" ]]; then
        # Only a node that is down may have the next entries. Do not wait for it for ever.
        [ $((SECONDS - ${stuck_since_s:=$SECONDS})) -gt $((2 * loss_s)) ] || return $status
    fi
    stuck_since_s=
    begin_chain
}

tell() {
    run skein cluster record-shipping $((2 * loss_s)) "$@" --timeout-ms $((loss_s * 400)) \
        >/dev/null 2>"$work/complaint"
}

# report [UNTIL_MS]: tells the cluster, and first of a gap that it has not heard of.
report() {
    if { [ ${#gap[@]} -eq 0 ] || tell "${gap[@]}"; } && gap=() && tell "$@"; then
        is_unheard=
    elif [ -z "$is_unheard" ]; then
        is_unheard=yes
        say 4 "the cluster was not told how far its history is shipped: $(<"$work/complaint")"
    fi
}

# A new backup is due if the chain is broken, after a day, and once replaying would take much longer
# than reading a backup.
is_base_due() {
    local after last name
    read -r _ _ _ _ after last name < <(grep "^range $timeline" "$work/ranges" | tail -n 1) || true
    if [[ -z $name || $last -lt $number ]]; then
        say 3 "pieces have gone from BACKUP_TO, so a new backup follows; it has:"
        print_times >&2
        return 0
    fi
    awk -v line="$timeline" -v after="$after" -v name="$name" -v old="$(stamp_of $((last_ms - BASE_EVERY_MS)))" '
        $7 == name { is_old = $5 <= old; base_bytes = $6 }
        $1 "" == line && $3 == "log" && $2 > after + 0 { log_bytes += $6 }
        END { exit !(is_old || (log_bytes > 2 ^ 30 && log_bytes > 4 * base_bytes)) }' "$work/pieces"
}

# Each timeline keeps the backup that leads to the oldest kept time, and all after it. Neither this
# machine's clock nor the cluster's can remove anything alone.
prune_history() {
    local one now_ms=$((EPOCHSECONDS * 1000)) oldest_ms
    oldest_ms=$(((now_ms < last_ms ? now_ms : last_ms) - keep_days * 86400000))
    awk '$3 == "start" || $3 == "base"' "$work/pieces" | sort -k5,5 | tail -n $((keep_count > 0 ? keep_count : 1)) >"$work/newest"
    awk -v oldest="$(stamp_of $((oldest_ms > 0 ? oldest_ms : 0)))" -v current="$timeline" '
        FILENAME == ARGV[1] { is_newest[$7]; is_kept[$1]; next }
        FILENAME == ARGV[2] && $1 == "span" { if ($4 >= oldest || $2 "" == current) is_kept[$2]; next }
        FILENAME == ARGV[2] && $1 == "range" {
            if (!($2 in is_settled) && $3 <= oldest) first[$2] = $5 + 0
            if ($7 in is_newest || $3 > oldest) is_settled[$2]
        }
        FILENAME == ARGV[2] { next }
        $3 == "anchor" { if (!($1 in is_kept)) print $1 "/cursor"; next }
        !($1 in is_kept) || $2 < first[$1] + ($3 == "log") { print $1 "/" $7 }
    ' "$work/newest" "$work/ranges" "$work/pieces" >"$work/old" || return
    for one in "${timelines[@]}"; do remove_parts "history/$one/"; done
    [ -s "$work/old" ] || return 0
    if is_local; then
        (cd "${place}history" && xargs rm -f <"$work/old" && rmdir --ignore-fail-on-non-empty "${timelines[@]}")
    else
        run rclone delete --files-from-raw "$work/old" "${place}history"
    fi || return
    say 6 "removed $(wc -l <"$work/old") old files of the history"
}

# maintain FOLDER: runs in a shell of its own, so that uploading a backup does not hold up the chain.
maintain() {
    work=$1
    trap clean_up EXIT
    trap 'exit 143' TERM
    survey || fail "cannot list BACKUP_TO"
    if is_base_due; then
        { export_piece --base --after "$work/from" && store_piece "$number" base && survey; } ||
            fail "no new backup was stored, and no history was removed"
    fi
    prune_history || fail "old history could not be removed" 3
}

start_maintenance() {
    local folder=$work/maintenance.${work##*.}b
    # The backup continues from the last piece, which therefore stays.
    rm -f "$work/before"
    mkdir -p "$folder" && cp "$work/cursor" "$folder/from" || return 0
    maintain "$folder" &
    maintainer=$!
}

uptime_ms() {
    local seconds
    read -r seconds _ </proc/uptime
    echo $((10#${seconds/./} * 10))
}

ship() {
    local mode=${1:-} timeline='' gap=() is_failing='' is_unheard='' maintainer='' due_s=0
    local stuck_since_s='' warned_until_s=0 begun_ms pause_ms
    local -A piece
    prepare_storing
    loss_s=$(number BACKUP_MAX_LOSS_SECONDS 60)
    [ "$loss_s" -ge 5 ] || fail "BACKUP_MAX_LOSS_SECONDS must be at least 5" 64
    # Half of the time is left for the export and the upload.
    local period_ms=$((loss_s * 500)) retry_s=$((loss_s < 10 ? 2 : 5))
    # By default rclone would wait for hours on a connection that has gone silent.
    export RCLONE_TIMEOUT=${RCLONE_TIMEOUT:-30s} RCLONE_CONTIMEOUT=${RCLONE_CONTIMEOUT:-15s} \
        RCLONE_RETRIES=${RCLONE_RETRIES:-1} RCLONE_LOW_LEVEL_RETRIES=${RCLONE_LOW_LEVEL_RETRIES:-3}
    open_work "${TMPDIR:-/var/tmp}"
    # The lag counts from now, even if nothing is ever stored.
    report
    while true; do
        begun_ms=$(uptime_ms)
        if ! ship_round; then
            [ "$mode" != once ] || fail "the history was not shipped"
            [ -n "$is_failing" ] || say 3 "the history is not being shipped; trying again every $retry_s s"
            is_failing=yes
            run sleep $retry_s
            continue
        fi
        [ -z "$is_failing" ] || say 6 "the history is being shipped again"
        is_failing='' stuck_since_s=''
        report "$last_ms"
        if [ -n "$maintainer" ] && ! kill -0 "$maintainer" 2>/dev/null; then
            if wait "$maintainer"; then due_s=$((SECONDS + 3600)); else due_s=$((SECONDS + 300)); fi
            maintainer=
        fi
        if [[ $mode == once && ${piece[more]} == false ]]; then
            [ "${piece[complete]}" = true ] || fail "a partition has no leader, so the shipped history ends earlier"
            say 6 "the history is shipped up to $(readable "$(stamp_of "$last_ms")")"
            start_maintenance
            wait "$maintainer"
            return
        fi
        [[ $mode == once || -n $maintainer || $SECONDS -lt $due_s ]] || start_maintenance
        pause_ms=$((begun_ms + period_ms - $(uptime_ms)))
        # A busy cluster is shipped more often, so that each upload stays short.
        [[ ${piece[bytes]} -lt $LARGE_BYTES || $pause_ms -lt 5000 ]] || pause_ms=5000
        [[ ${piece[more]} == true || $pause_ms -le 0 ]] || run sleep "${pause_ms}e-3"
    done
}
