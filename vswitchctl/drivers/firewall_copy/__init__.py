"""Ask the kernel what the host's firewall does with a packet, in a copy of the host's network.

The rules of nftables and iptables have too many forms to interpret. A thread therefore enters a new network
namespace, gives it a stand-in for each device that matters, with the host's addresses and routes, and lets
`nft` and `iptables-restore` load the host's rules there. The stand-ins are TAP devices, so a packet can never
leave the namespace, and the host's own counters, logs and ban lists see nothing. A write to a TAP device
returns when the kernel has handled the frame, so nothing waits for a timer. The namespace ends with the
thread.

| Module | Job |
| --- | --- |
| `questions.py` | The questions, and the cache of their answers |
| `copy.py` | The namespace, and what happens to a packet in it |
| `packet.py` | The bytes of a packet |
| `network.py` | The devices, addresses, routes and routing rules |
| `saved_rules.py` | The rules, each in the words of the program that can load it |
| `doubts.py` | The rules that the copy cannot reproduce |
| `constants.py` | The addresses and ports that are worth trying |

Unknown answers
---------------
The copy has the elements of sets, but no sockets, no programs behind queues and no history. If a packet meets
a rule that depends on those, or if the rules do not load, the question raises `Unknown`. A caller then warns,
and neither refuses a change nor takes the answer for "no". Filters of tc and XDP are not part of the copy.

Live probes and adoptions
-------------------------
A health check sends a live probe if it can, because only that has the host's real state, and asks the copy
just for the name of the dropping rule. Single packets also cannot show that *no* packet is dropped, so an
adoption reads the rules instead, with `drivers/bridge_rules.py` and `drivers/bridged_drops/`.
"""
