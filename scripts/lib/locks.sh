# Functions that install a lock of Python libraries. A script sources this file after scripts/lib/messages.sh.

# A constraints file from the user's pip configuration could only contradict the lock.
export PIP_CONSTRAINT=/dev/null PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_NO_INPUT=1 PIP_ROOT_USER_ACTION=ignore

# A lock lists every library, so pip has nothing to resolve. check_libraries notices if one is missing.
install_lock() { # PYTHON LOCK [PIP-OPTION...]
    quietly "$1" -m pip install -q --no-compile --no-deps --require-hashes -r "$2" "${@:3}" ||
        fail "cannot install the Python libraries of $2; see the errors above"
}

check_libraries() { # PYTHON [PIP-OPTION...]
    quietly "$1" -m pip "${@:2}" check ||
        fail "the installed Python libraries do not fit together, as listed above. If you have changed a dependency, run scripts/lock."
}
