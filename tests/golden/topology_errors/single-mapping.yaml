name: single
networks:
  web:
    subnets: 10.1.0.0/24
    libvirt: true
    portgroups:
      lb:
        allowed:
          mac: "00:00:5e:00:01:07"
          ip: [10.1.0.100, 10.1.0.101]
nodes:
  br0: {kind: bridge}
