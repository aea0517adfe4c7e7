# The benchmarks read this file to put OVN on the PATH.
# The script unpacks Debian's OVN packages for the comparison. Installing the packages would start OVN's services.
if ! command -v ovn-controller >/dev/null; then
    cache=${VSWITCHCTL_CACHE:-${XDG_CACHE_HOME:+$XDG_CACHE_HOME/vswitchctl}}
    ovn=${cache:-/var/cache/vswitchctl}/ovn
    if [[ ! -e $ovn/usr/bin/ovn-controller ]]; then
        mkdir -p "$ovn"
        (
            cd "$ovn"
            apt-get -qq -o APT::Sandbox::User=root download ovn-common ovn-central ovn-host
            for package in *.deb; do dpkg-deb --extract "$package" .; done
            rm -- *.deb
        )
    fi
    export PATH=$PATH:$ovn/usr/bin
fi
