# Shared by .ci/run and .ci/nightly, which source it. A step is a target of the Makefile with its settings.

run_name=
selected=()
summary=()
failures=()
background_steps=() # indexed by process ID

# begin NAME [TARGET…] starts a run. If targets are given, only their steps run.
begin() {
  run_name=$1
  selected=("${@:2}")
  local target
  for target in "${@:2}"; do
    grep -qE "^(background_)?step $target( |\$)" ".ci/${0##*/}" || { echo "$run_name: there is no step $target" >&2; exit 2; }
  done
  mkdir -p out
}

is_selected() { ((${#selected[@]} == 0)) || [[ " ${selected[*]} " == *" $1 "* ]]; }

as_root() { if ((EUID == 0)); then "$@"; else sudo -n "$@"; fi; }

apt_install() {
  as_root apt-get update -qq &&
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@" >/dev/null
}

# step TARGET [SETTING…] runs a step and records its time. The function prepare_TARGET, if there is one, runs first.
# A failure does not end the run.
step() {
  is_selected "$1" || return 0
  local began=$SECONDS result=ok
  printf '== make %s\n' "$*"
  { ! declare -F "prepare_$1" >/dev/null || "prepare_$1"; } && make "$@" || result=FAILED
  record "$result" $((SECONDS - began)) "$*"
}

# background_step TARGET [SETTING…] starts a step at the lowest priority, so that it uses the cores while later steps
# wait. finish waits for it and prints its output.
background_step() {
  is_selected "$1" || return 0
  (
    began=$SECONDS result=ok
    nice -n 19 make "$@" >"out/$1.log" 2>&1 || result=FAILED
    echo "$result $((SECONDS - began))" >"out/$1.result"
  ) &
  background_steps[$!]=$*
}

finish_background_steps() {
  local pid
  for pid in "${!background_steps[@]}"; do
    local step=${background_steps[pid]} result=FAILED seconds=0
    wait "$pid" && read -r result seconds <"out/${step%% *}.result"
    printf '== make %s\n' "$step"
    cat "out/${step%% *}.log"
    record "$result" "$seconds" "$step (in the background)"
  done
}

# record RESULT SECONDS STEP
record() {
  printf -- '-- %s: %s in %ds\n' "$3" "$1" "$2"
  summary+=("$(printf '%6ds  %-6s  make %s' "$2" "$1" "$3")")
  [[ $1 == ok ]] || failures+=("${3%% *}")
}

# finish prints the time of each step, and then one line with the result.
finish() {
  finish_background_steps
  printf '== summary\n'
  printf '%s\n' "${summary[@]}"
  if ((${#failures[@]} > 0)); then
    printf '%s: FAILED %s (steps=%d seconds=%d)\n' "$run_name" "${failures[*]}" ${#summary[@]} "$SECONDS"
    exit 1
  fi
  printf '%s: ok steps=%d seconds=%d\n' "$run_name" ${#summary[@]} "$SECONDS"
}
