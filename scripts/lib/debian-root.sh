# Shell functions that create a bare Debian root directory from the package sources of this machine. They are used by
# scripts/other-debian, scripts/package and tests/support/installed. $cache is the directory for cached files.

. "$(dirname "${BASH_SOURCE[0]}")/messages.sh"

sources() { # RELEASE: Print this machine's sources of Debian packages, for that release.
    apt-get indextargets --format '$(LABEL)|$(REPO_URI)' 'Created-By: Packages' 2>/dev/null | sort -u |
        sed -n "s/^Debian|\(.*\)/deb \1 $1 main/p; s/^Debian-Security|\(.*\)/deb \1 $1-security main/p"
}
check_sources() { # RELEASE
    [[ $(sources "$1") ]] || quietly apt-get -q update || fail "apt-get update failed; see the errors above"
    [[ $(sources "$1") ]] || fail "cannot create a root directory for Debian $1: apt has no Debian package source on this host"
}
take_over() { # ROOT: Copy the settings with which this machine reaches its package sources.
    local path authorities=/etc/ssl/certs/ca-certificates.crt
    if [[ -e $authorities ]]; then # Installing ca-certificates replaces that file, but includes this copy.
        install -Dm 644 "$authorities" "$1/usr/local/share/ca-certificates/machine.crt"
    fi
    for path in /etc/{resolv.conf,hosts,pip.conf,xdg/pip} "$authorities" \
        "$HOME/.pip" "${XDG_CONFIG_HOME:-$HOME/.config}/pip"; do
        if [[ -e $path ]]; then
            mkdir -p "$1${path%/*}"
            cp -rLT "$path" "$1$path"
        fi
    done
}
make_root() { # RELEASE ROOT: Create the root, and delete older ones of the same kind.
    local kind=${2##*/} work
    kind=${kind%-*}
    work=$cache/making-$kind
    rm -rf --one-file-system "$work" # An interrupted run may have left it.
    mkdir "$work"
    apt-config dump | grep -E '^Acquire::(Check-|Retries|ForceIPv|https?::)' >"$work/apt.conf" || true
    sources "$1" >"$work/sources"
    command -v mmdebstrap >/dev/null || quietly apt-get -q install -y --no-install-recommends mmdebstrap ||
        fail "apt-get install failed; see the errors above"
    say "creating a root directory for Debian $1 in $2"
    quietly unshare --mount --pid --fork --kill-child --mount-proc -- \
        mmdebstrap --variant=minbase --aptopt="$work/apt.conf" "$1" "$work/root" "$work/sources" ||
        fail "cannot create a root directory for Debian $1; see the errors above"
    # No service may start, because it would run in the network of this machine.
    printf '#!/bin/sh\nexit 101\n' >"$work/root/usr/sbin/policy-rc.d"
    chmod 755 "$work/root/usr/sbin/policy-rc.d"
    find "$cache" -maxdepth 1 -name "$kind-*" -type d -exec rm -rf --one-file-system {} +
    mv "$work/root" "$2"
    rm -rf "$work"
}
root_of() { # KIND RELEASE: Print the root's path, which changes with the sources and with make_root.
    echo "$cache/$1-$({ sources "$2"; declare -f make_root; } | sha256sum | cut -c1-12)"
}
choose_cache() {
    cache=${VSWITCHCTL_CACHE:-${XDG_CACHE_HOME:+$XDG_CACHE_HOME/vswitchctl}}
    cache=${cache:-/var/cache/vswitchctl}
    mkdir -p "$cache"
}
ensure_bare_root() { # RELEASE NUMBER: Create the root unless it is cached, and set $root to its path.
    check_sources "$1"
    root=$(root_of "bare-$2" "$1")
    (
        flock 9
        if [[ ! -d $root ]]; then make_root "$1" "$root"; fi
        take_over "$root"
    ) 9>"$cache/bare.lock"
}
