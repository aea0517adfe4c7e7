<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>vswitchctl API</short>
  <description>The REST API, the metrics and the web UI, if api_listen has the port 8443.</description>
  <port protocol="tcp" port="8443"/>
</service>
