<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>vswitchctl hosts</short>
  <description>The cluster, the tunnels and the live migrations between hosts. The tunnels have no authentication, so allow this service only from your own hosts.</description>
  <port protocol="tcp" port="6641"/>
  <port protocol="tcp" port="6643-6645"/>
  <port protocol="tcp" port="16514"/>
  <port protocol="tcp" port="49152-49215"/>
  <port protocol="udp" port="4789"/>
  <port protocol="udp" port="6081"/>
  <port protocol="udp" port="6644"/>
</service>
