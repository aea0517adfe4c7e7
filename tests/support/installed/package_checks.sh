# The checks of scripts/try-package. They run on a booted host that has the package installed, and its file in /.
# They cover the example network, a restart and an upgrade under traffic, a refused downgrade, and removal.
trap 'echo "this check failed in line $LINENO: $BASH_COMMAND" >&2' ERR
example=/usr/share/doc/vswitchctl/examples/two-tenants.yaml
cd /
until [[ $(systemctl is-active vswitchctl) != activating ]]; do sleep 0.5; done
vswitchctl --version
man -w vswitchctl-apply vswitchctl.conf >/dev/null
# The package contains the manual, with every page that the installed code refers to.
pages=$(grep -rhoE --include='*.py' 'docs/[a-z/-]+\.md' /usr/lib/vswitchctl/lib/python3.*/site-packages/vswitchctl)
for page in docs/README.md topologies/site.yaml $pages; do test -s "/usr/share/doc/vswitchctl/$page"; done
test -s /usr/lib/vswitchctl/lib/python3.*/site-packages/vswitchctl/web_ui/static/main.js
grep -q '^==== preact ' /usr/lib/vswitchctl/lib/python3.*/site-packages/vswitchctl/web_ui/static/licenses.txt
for file in index.html how-to/install.html search.html sections.js; do test -s "/usr/share/doc/vswitchctl/html/$file"; done
grep -q '^==== lunr ' /usr/share/doc/vswitchctl/manual-licenses.txt
test -z "$(find /usr/lib/vswitchctl -name 'mkdocs*')" # Only the build needs the generator.
# Every compiled module loads. Python has the system's certificates, and its OpenSSL unless that is too old.
python=/usr/lib/vswitchctl/bin/python3
for module in /usr/lib/vswitchctl/lib/python3.*/lib-dynload/*.so; do "$python" -c "import $(basename "$module" | cut -d . -f 1)"; done
"$python" -c 'import libvirt, ssl; assert ssl.create_default_context().get_ca_certs()'
openssl=$("$python" -c 'import libvirt, ssl; print(open("/proc/self/maps").read())' | grep -oE '/.*/lib(ssl|crypto)\.so.*' | xargs dirname | sort -u)
if grep -q ^12 /etc/debian_version; then [[ $openssl == /usr/lib/vswitchctl/lib/openssl ]]; else [[ $openssl == /usr/lib/*-gnu ]]; fi
vswitchctl apply "$example" --yes | tail -n 1
vswitchctl verify two-tenants --probe | tail -n 1
ip netns exec red-web1 ping -i 0.01 -W 1 10.1.0.13 >/tmp/ping &
vswitchctl restart
dpkg -i /vswitchctl.deb | tail -n 1 # as an upgrade does
vswitchctl show topologies | grep in-sync
ip netns exec red-web1 ping -q -c 1 -W 30 10.1.0.13 >/dev/null # it goes on
pkill -INT -x ping
wait || true
# Each is answered, up to the last answer: those after it may have been on their way.
sed -n 's/.* icmp_seq=\([0-9]*\) ttl=.*/\1/p' /tmp/ping | awk '$1 != NR { exit 1 } END { if (NR < 100) exit 1 }'
if VSWITCHCTL_HOST=other vswitchctl restart 2>/tmp/refused; then exit 1; fi
grep -q "add the line 'host = VALUE' to the file /etc/vswitchctl/vswitchctl.conf" /tmp/refused
vswitchctl down
database=/var/lib/vswitchctl/intent.db schema=$(echo /usr/lib/vswitchctl/lib/*/*/vswitchctl/intent/vswitchctl.ovsschema)
mv "$database" /tmp
sed '0,/"version": "[0-9]*/s//"version": "99/' "$schema" >/tmp/newer
ovsdb-tool create "$database" /tmp/newer
if dpkg -i /vswitchctl.deb >/tmp/refused 2>&1; then exit 1; fi
grep 'this version cannot read' /tmp/refused
mv /tmp/intent.db "$database"
[[ $(systemctl is-active vswitchctl) == inactive ]]
vswitchctl up
[[ $(systemctl is-active vswitchctl) == active ]]
# An installation does not wait for a service that becomes ready late.
late=/run/systemd/system/vswitchctl.service.d/late.conf
mkdir "${late%/*}"
printf '[Service]\nExecStartPre=sh -c "until test -e /run/go-on; do sleep 0.2; done"\n' >"$late"
dpkg -i /vswitchctl.deb 2>&1 | grep 'the package is installed, but systemd is still starting the service'
[[ $(systemctl is-active vswitchctl) == activating ]]
touch /run/go-on
until [[ $(systemctl is-active vswitchctl) == active ]]; do sleep 0.2; done
rm -r "${late%/*}"
apt-get -q remove -y vswitchctl >/dev/null
ip netns exec red-web1 ping -q -c 1 10.1.0.13 >/dev/null # removal leaves the networks
dpkg -i /vswitchctl.deb >/dev/null
[[ $(systemctl is-active vswitchctl) == active ]]
apt-mark manual openvswitch-switch iproute2 >/dev/null
apt-get -q purge -y --autoremove -o APT::AutoRemove::SuggestsImportant=false vswitchctl 2>&1 | tee /tmp/purged | grep vswitchctl
if grep -E 'Traceback|not deleted' /tmp/purged; then exit 1; fi
tar -xOf /var/backups/vswitchctl-*.tar ./intent.db | grep -c red-web1
[[ ! $(ip netns) && ! $(ovs-vsctl list-br) && ! $(ip -o link | grep -v ' lo:\| ovs-') ]]
[[ ! -e /var/lib/vswitchctl && ! -e /etc/vswitchctl && ! -e /usr/lib/vswitchctl ]]
