name: short-lan
hosts: [hv1, hv2, hv3]
networks: {web: {}}
nodes:
  rack:
    kind: lan
    hosts: all
    trunk: {web: 101}
  loop:
    kind: lan
    hosts: all
    interface: lo
    trunk: {wbe: 101}
