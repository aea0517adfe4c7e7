"""The start of the saved script, whose functions do what the methods of Mininet's class Node do.

As in `Node.startShell`, each host has an interactive bash without job control, whose prompt tells that a
command has ended. Unlike a batch shell, it survives errors, and an interrupt ends a whole line.
"""

from typing import Final

FUNCTIONS: Final = r"""#!/bin/sh
# This file repeats the commands of a Mininet script's hosts, which you find after the functions.
# Read them, and run the file as root after 'vswitchctl apply'.
# If 'vswitchctl up' has started a private Open vSwitch, set OVS_RUNDIR as for its other tools.
[ -n "${BASH_VERSION:-}" ] || exec bash "$0"
set +e
ulimit -Sn hard
declare -A _shells _prompts _busy _processes
_pipes=$(mktemp -d) || exit
_ends=everything

fail() {
    echo "$0: $1, so the remaining commands did not run" >&2
    exit 1
}

# shell HOST DIRECTORY [VARIABLE=VALUE...] starts the lasting shell of a host.
shell() {
    local _host=$1 _directory=$2 _prompt
    shift 2
    mkfifo "$_pipes/$_host.in" "$_pipes/$_host.out" || fail "no pipe could be made"
    exec {_prompt}<>"$_pipes/$_host.out"
    _prompts[$_host]=$_prompt
    {
        ip netns exec "$_host" env --default-signal --chdir="$_directory" "$@" \
            PS1= PS2= HISTFILE= PROMPT_COMMAND="echo \$\$ \$? >&$_prompt" setsid bash --norc --noediting -is
        echo ended >&"$_prompt"
    } <>"$_pipes/$_host.in" 2>/dev/null &
    _busy[$_host]=yes
    finish "$_host"
    run "$_host" 'unset HISTFILE; export -n PROMPT_COMMAND; set +m; exec 2>&1'
}

# send HOST LINE types a line into the shell, and finish HOST waits for its end. run does both.
send() {
    local line=$2
    # The shell would prompt several times for several lines, and never for an incomplete one.
    if [[ $line == *$'\n'* ]]; then line="eval ${line@Q}"; fi
    if [[ $line == *\\ ]] || ! bash -O extglob -nc "$2"; then fail "a command of $1 is not valid"; fi
    printf '%s\n' "$line" 1<>"$_pipes/$1.in"
    _busy[$1]=yes
}

finish() {
    local pid status
    [[ ${_busy[$1]} ]] || return 0
    read -r -u "${_prompts[$1]}" pid status
    [[ $pid != ended ]] || fail "the shell of $1 has ended, or it lacks root, its namespace or its directory"
    _shells[$1]=$pid
    _busy[$1]=
    return "$status"
}

run() {
    send "$1" "$2"
    finish "$1"
}

# interrupt HOST presses Ctrl-C, once the shell has read its line.
interrupt() {
    [[ ${_busy[$1]} ]] || return 0
    while read -rt 0 <>"$_pipes/$1.in"; do sleep 0.1; done
    sleep 0.1
    read -rt 0 -u "${_prompts[$1]}" || kill -INT -- "-${_shells[$1]}"
}

# spawn NUMBER HOST DIRECTORY [VARIABLE=VALUE...] setsid -- WORD... starts a process beside the shell.
spawn() {
    nsenter --target "${_shells[$2]}" --net --mount env --default-signal --chdir="$3" "${@:4}" &
    _processes[$1]=$!
    while kill -0 $! && ! kill -0 -- -$!; do sleep 0.01; done 2>/dev/null
}

signal() {
    [[ -z ${_processes[$1]} ]] || kill "-$2" "${_processes[$1]}" 2>/dev/null
}

await() {
    [[ -z ${_processes[$1]} ]] || wait "${_processes[$1]}"
    unset "_processes[$1]"
}

await_controller() {
    local connected
    connected=$(ovs-vsctl get controller "$1" is_connected) || return
    [[ $connected == true ]] || echo "$0: waiting for the controller of $1" >&2
    ovs-vsctl wait-until controller "$1" is_connected=true
}

# peer HOST DEVICE prints the name of the device at the bridge's end of a link.
peer() {
    local index
    index=$(ip netns exec "$1" cat "/sys/class/net/$2/iflink")
    ip -oneline link | sed -n "s/^$index: \([^:@]*\).*/\1/p"
}

# leave nothing|jobs|everything ends this script, and stops that much of what still runs.
leave() {
    _ends=$1
    [[ $_ends == nothing ]] || sleep 0.2 # Mininet also needs a moment to stop.
    exit 0
}

clean_up() {
    local host pid
    for host in "${!_shells[@]}"; do
        [[ $_ends == nothing ]] || kill -HUP -- "-${_shells[$host]}"
        echo 'exit 2>/dev/null' 1<>"$_pipes/$host.in"
    done
    if [[ $_ends == everything ]]; then
        for pid in "${_processes[@]}"; do kill -- "-$pid"; done
    fi
    rm -r -- "$_pipes"
} 2>/dev/null
trap clean_up EXIT
"""
