# Shell functions that check the machine before a script changes it. They use only Debian's essential programs.
. "$(dirname "${BASH_SOURCE[0]}")/messages.sh"
. "$(dirname "${BASH_SOURCE[0]}")/languages.sh"

os_release() ( # FIELD: Print a field of os-release(5), or nothing if it is absent.
    . /etc/os-release
    echo "${!1:-}"
)

is_ubuntu() { [[ "$(os_release ID) $(os_release ID_LIKE)" == *ubuntu* ]]; }

require_supported_system() {
    local name version oldest=0
    local remedy="use Debian 12, Ubuntu 24.04 or a later release, or install with pip as in docs/how-to/install.md"
    name=$(os_release PRETTY_NAME)
    [[ -e /etc/debian_version ]] || fail "this script cannot install packages on $name; $remedy"
    case $(os_release ID) in
        debian) oldest=12 ;;
        ubuntu) oldest=24.04 ;;
    esac
    version=$(os_release VERSION_ID) # Debian testing has none.
    if [[ $version ]] && dpkg --compare-versions "$version" lt "$oldest"; then
        fail "the Open vSwitch of $name is too old; $remedy"
    fi
}

missing_privilege() { # Print why this process cannot build networks in namespaces, or nothing if it can.
    local effective error
    local -r net_admin=12 sys_admin=21 # These bit numbers are from linux/capability.h.
    effective=0x$(sed -n 's/^CapEff:\s*//p' /proc/self/status)
    if ! ((effective >> sys_admin & 1)); then
        echo "it lacks the capability CAP_SYS_ADMIN"
    elif ! ((effective >> net_admin & 1)); then
        echo "it lacks the capability CAP_NET_ADMIN"
    elif ! error=$(unshare --net --mount --pid --fork --mount-proc true 2>&1); then
        echo "the system forbids that ($error)"
    elif [[ ! -c /dev/net/tun ]]; then
        echo "the device /dev/net/tun is missing"
    fi
}

require_privileges() {
    local reason alternative="To run only the tests that need no privileges, use: scripts/test --quick"
    ((EUID == 0)) || fail "this script creates namespaces and network devices, so run it with sudo. $alternative"
    reason=$(missing_privilege)
    [[ ! $reason ]] || fail "this script cannot create namespaces and network devices, because $reason." \
        "Run it in a VM or in a privileged container. $alternative"
}

require_writable() { # PATH...: Refuse folders that an earlier run with sudo has left in these parts of the checkout.
    local folder
    ((EUID != 0)) || return 0
    folder=$(find "$@" -type d -user root ! -writable -print -quit 2>/dev/null || true) # A path may not exist yet.
    [[ ! $folder ]] || fail "cannot write to $folder, because it belongs to root; run: sudo chown -R $EUID ${PWD@Q}"
}
