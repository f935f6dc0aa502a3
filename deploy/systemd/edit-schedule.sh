#!/bin/sh
# Checks that a job can change its schedule now without a repeated or skipped run, and records the
# new schedule. This script never runs the job (see docs/jobs.md).
set -eu
usage() {
  echo "usage: $0 JOB CRON hour|day|week|month|none [ZONE]" >&2
  echo "The third argument is the period that must have exactly one run." >&2
  exit 2
}
reject() {
  echo "$0: do not edit the hosts yet: $*" >&2
  exit 1
}
if [ $# -lt 3 ] || [ $# -gt 4 ]; then usage; fi
job=$1
cron=$2
case $3 in
hour) period=%FT%H ;;
day) period=%F ;;
week) period=%G-%V ;;
month) period=%Y-%m ;;
none) period= ;;
*) usage ;;
esac

record=$(coordd job get -o text -- "$job")
# sed removes the name, which can contain spaces.
read -r state _ _ old_time old_zone _ <<END
$(printf '%s\n' "$record" | sed -nE '2s/^.*  (OK|RUNNING|FAILED|OVERDUE|UNKNOWN)  /\1 /p')
END
[ "$state" = OK ] || reject "$job has the state $state; retry after a successful run of the old schedule"
[ "$old_zone" != - ] || reject "$job has no recorded cron schedule"
zone=${4-$old_zone}
preview=$(coordd job next -o text --cron "$cron" --timezone "$zone" --count 1)
new_time=$(echo "$preview" | awk 'NR == 2 { print $3 }')

old=$(date -d "$old_time" +%s)
new=$(date -d "$new_time" +%s)
first=$((old < new ? old : new))
format() { TZ=${3-$zone} date -d "@$1" "+${2-%F %T %Z}"; }
# A start can be 5 s early, so the last command would otherwise mark a future run as done.
[ $first -gt $(($(date +%s) + 10)) ] || reject "a run is due at $(format $first); retry after that run"
[ "$(format "$old" "$period" "$old_zone")" = "$(format "$new" "$period")" ] ||
  reject "the next run would move to another $3, from $(format "$old" "%F %T %Z" "$old_zone") to $(format "$new");" \
    "retry after $(format $first)"

# The old schedule has done the work of the new schedule's latest time. Without a mark for that time,
# a scheduler that catches up would repeat the work. The leader's warnings about this start are expected.
output=$(coordd lock run "$job" --once-cron "$cron" --timezone "$zone" --once-by-time=false \
  --owner edit-schedule --wait 0s --conflict-code 3 -- true 2>&1) || reject "$output"
echo "Edit the schedule on all hosts before $(format $first)."
if ! coordd job get -o text -- "$job" | sed -n 2p | grep -qF -- "$cron"; then
  echo "The record keeps its schedule until the next run, so the job may appear overdue. Do not run it by hand."
fi
# After an earlier call, the record no longer has the schedule of the unedited hosts.
if printf '%s\n' "$record" | sed -n 5p | grep -q ' edit-schedule '; then
  echo "The job has not run since the previous edit, so the deadline of that edit also applies."
fi
