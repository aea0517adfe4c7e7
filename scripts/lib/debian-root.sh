# Shell functions that create a bare Debian root directory from the package sources of this machine. They are used by
# scripts/other-debian, scripts/package and tests/support/installed. $cache is the directory for cached files.

say() { printf '==> %s\n' "$*"; }
fail() { printf '%s: %s\n' "${0##*/}" "$*" >&2; exit 1; }
quietly() { # run it, and show what it printed only when it fails
    local log status=0
    log=$(mktemp)
    "$@" >"$log" 2>&1 || status=$?
    if ((status)); then cat "$log" >&2; fi
    rm -f "$log"
    return "$status"
}

sources() { # RELEASE: where apt here has Debian's packages from, for that release
    apt-get indextargets --format '$(LABEL)|$(REPO_URI)' 'Created-By: Packages' 2>/dev/null | sort -u |
        sed -n "s/^Debian|\(.*\)/deb \1 $1 main/p; s/^Debian-Security|\(.*\)/deb \1 $1-security main/p"
}
check_sources() { # RELEASE
    [[ $(sources "$1") ]] || quietly apt-get -q update || fail "apt-get update failed; see the errors above"
    [[ $(sources "$1") ]] || fail "cannot create a root directory for Debian $1: apt has no Debian package source on this host"
}
take_over() { # ROOT: what this machine reaches its packages with
    local path authorities=/etc/ssl/certs/ca-certificates.crt
    if [[ -e $authorities ]]; then # the file that is made of them there is replaced when ca-certificates is installed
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
make_root() { # RELEASE ROOT; directories made for the same purpose before are deleted
    local kind=${2##*/} work
    kind=${kind%-*}
    work=$cache/making-$kind
    rm -rf --one-file-system "$work" # of one that was interrupted
    mkdir "$work"
    apt-config dump | grep -E '^Acquire::(Check-|Retries|ForceIPv|https?::)' >"$work/apt.conf" || true
    sources "$1" >"$work/sources"
    command -v mmdebstrap >/dev/null || quietly apt-get -q install -y --no-install-recommends mmdebstrap ||
        fail "apt-get install failed; see the errors above"
    say "creating a root directory for Debian $1 in $2"
    quietly unshare --mount --pid --fork --kill-child --mount-proc -- \
        mmdebstrap --variant=minbase --aptopt="$work/apt.conf" "$1" "$work/root" "$work/sources" ||
        fail "cannot create a root directory for Debian $1; see the errors above"
    # No service starts: it would be in the network of this machine.
    printf '#!/bin/sh\nexit 101\n' >"$work/root/usr/sbin/policy-rc.d"
    chmod 755 "$work/root/usr/sbin/policy-rc.d"
    find "$cache" -maxdepth 1 -name "$kind-*" -type d -exec rm -rf --one-file-system {} +
    mv "$work/root" "$2"
    rm -rf "$work"
}
root_of() { # KIND RELEASE: the directory's path, which changes with what it is made by
    echo "$cache/$1-$({ sources "$2"; declare -f make_root; } | sha256sum | cut -c1-12)"
}
choose_cache() {
    cache=${VSWITCHCTL_CACHE:-${XDG_CACHE_HOME:+$XDG_CACHE_HOME/vswitchctl}}
    cache=${cache:-/var/cache/vswitchctl}
    mkdir -p "$cache"
}
ensure_bare_root() { # RELEASE NUMBER: create the root unless it is cached, and set $root to its path
    check_sources "$1"
    root=$(root_of "bare-$2" "$1")
    (
        flock 9
        if [[ ! -d $root ]]; then make_root "$1" "$root"; fi
        take_over "$root"
    ) 9>"$cache/bare.lock"
}
