# The launcher reads this file to get the newest OVN that Debian has, that of its unstable branch, into the directory $ovn.
# The packages are only unpacked, because they need a newer C library, and installing them would start OVN's services.
# Open vSwitch and its database server remain those of this machine, so both products run on the same switch.
. "$(dirname "${BASH_SOURCE[0]}")/../../lib/debian-root.sh"

unpack_ovn() {
    say "unpacking the OVN of Debian unstable in $ovn" >&2
    check_sources unstable
    quietly apt-get -q install -y --no-install-recommends mmdebstrap patchelf || fail "apt-get install failed; see the errors above"
    rm -rf --one-file-system "$ovn"
    mkdir -p "$ovn/bin"
    apt-config dump | grep -E '^Acquire::(Check-|Retries|ForceIPv|https?::)' >"$ovn/apt.conf" || true
    sources unstable | grep -v unstable-security >"$ovn/sources" # That branch has no separate security updates.
    quietly mmdebstrap --variant=extract --include=ovn-central,ovn-host --aptopt="$ovn/apt.conf" unstable "$ovn/root" "$ovn/sources" ||
        fail "cannot download the OVN of Debian unstable; see the errors above"
    ln -s root/usr/share "$ovn/share"
}
use_own_libraries() { # Unlike a RUNPATH, an RPATH also holds for the libraries of the libraries. See ld.so(8).
    local program loader
    loader=$(find "$ovn"/root/usr/lib/*-linux-gnu* -maxdepth 1 -name 'ld-linux*.so.*' -print -quit)
    for program in ovn-{appctl,controller,nbctl,northd}; do
        patchelf --set-interpreter "$loader" --force-rpath --set-rpath "${loader%/*}" \
            --output "$ovn/bin/$program" "$ovn/root/usr/bin/$program"
    done
}

choose_cache
ovn=$cache/newest-ovn
(
    flock 9
    if [[ -z $(find "$ovn/complete" -mtime -7 2>/dev/null) ]]; then # A copy is used for a week.
        unpack_ovn
        use_own_libraries
        touch "$ovn/complete"
    fi
) 9>"$ovn.lock"
