# Shell functions that find the Python of .python-version and the Node.js of .node-version. A script sources this file
# after scripts/lib/messages.sh, and calls the functions in the checkout's top directory.

# sudo replaces PATH, but keeps its caller's environment for itself. It is the nearest ancestor without SUDO_UID.
caller_path() {
    local process=$$
    [[ ${SUDO_UID:-} ]] || return
    while grep -qz '^SUDO_UID=' "/proc/$process/environ"; do
        process=$(sed -n 's/^PPid:\s*//p' "/proc/$process/status")
    done
    sed -zn 's/^PATH=//p' "/proc/$process/environ" | tr -d '\0'
}

# Run a command from PATH, and if that fails, as the caller of sudo. A shim of pyenv or asdf needs that user's home.
ask_root_or_caller() { # COMMAND...
    local path
    "$@" && return
    path=$(caller_path) || return
    setpriv --reuid "$SUDO_UID" --regid "$SUDO_GID" --init-groups --reset-env env PATH="$path" "$@"
} 2>/dev/null </dev/null

# Print the path of the interpreter. Python names its own file, because PATH may have only a link or a shim.
choose_python() {
    local version
    local question='
import ensurepip, os, sys, sysconfig
assert sysconfig.get_python_version() == sys.argv[1]
assert os.path.exists(sysconfig.get_path("include") + "/Python.h")
print(os.path.realpath(sys.executable))'
    version=$(<.python-version)
    # The environment keeps its interpreter, so that it is the same with and without sudo.
    "${VSWITCHCTL_VENV:-.venv}/bin/python" -Ic "$question" "$version" 2>/dev/null ||
        ask_root_or_caller "python$version" -Ic "$question" "$version" ||
        fail "vswitchctl needs Python $version with its headers and the module venv, but PATH has no such python$version." \
            "Install it, for example with 'pyenv install $version' or 'uv python install $version', and add it to PATH." \
            "If you have it already, start the command with: sudo env PATH=\"\$PATH\""
}

# Put Node.js and its npm at the front of PATH, or return 1 if there is none.
use_node() {
    local directory
    local question='
assert(parseInt(process.versions.node) >= process.argv[1]);
path.dirname(process.execPath)'
    directory=$(ask_root_or_caller node --print "$question" "$(<.node-version)") || return
    [[ $(command -v node) -ef $directory/node ]] || export PATH=$directory:$PATH
}

require_node() {
    local version
    version=$(<.node-version)
    use_node || fail "building the web UI needs Node.js $version or later, which is not in PATH." \
        "Install it, for example with 'nvm install $version'. If you have it already, start the command with: sudo env PATH=\"\$PATH\""
}

require_micromamba() {
    command -v micromamba >/dev/null && return
    local program
    program=$(ask_root_or_caller sh -c 'command -v micromamba') ||
        fail "this needs micromamba, which downloads Python from conda-forge. It is a single program:" \
            "install it as 'Micromamba Installation' in the manual of mamba describes, and add it to PATH."
    export PATH=$PATH:${program%/*}
}
