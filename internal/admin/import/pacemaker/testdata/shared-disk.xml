<configuration>
  <crm_config>
    <cluster_property_set id="cib-bootstrap-options">
      <nvpair id="o1" name="stonith-action" value="off"/>
    </cluster_property_set>
  </crm_config>
  <nodes>
    <node id="1" uname="db1"/>
    <node id="2" uname="db2"/>
  </nodes>
  <resources>
    <template id="ipmi" class="stonith" type="fence_ipmilan">
      <instance_attributes id="ipmi-p">
        <nvpair id="ipmi-user" name="username" value="admin"/>
        <nvpair id="ipmi-pass" name="passwd" value="SECRET-of-ipmi"/>
      </instance_attributes>
    </template>
    <primitive id="ipmi-db1" template="ipmi">
      <instance_attributes id="i1">
        <nvpair id="i1-ip" name="ip" value="198.51.100.1"/>
        <nvpair id="i1-host" name="pcmk_host_list" value="db1"/>
        <nvpair id="i1-delay" name="pcmk_delay_base" value="5s"/>
      </instance_attributes>
      <operations>
        <op id="i1-mon" name="monitor" interval="1h"/>
      </operations>
    </primitive>
    <primitive id="pdu" class="stonith" type="fence_apc_snmp">
      <instance_attributes id="pdu-p">
        <nvpair id="pdu-ip" name="ip" value="198.51.100.9"/>
        <nvpair id="pdu-community" name="community" value="SECRET-of-snmp"/>
        <nvpair id="pdu-map" name="pcmk_host_map" value="db1:3;db2:4,5"/>
      </instance_attributes>
    </primitive>
    <group id="db">
      <primitive id="db-fs" class="ocf" provider="heartbeat" type="Filesystem">
        <instance_attributes id="fs-p">
          <nvpair id="fs-p1" name="device" value="UUID=0b7e3f1c"/>
          <nvpair id="fs-p2" name="directory" value="/srv/db"/>
          <nvpair id="fs-p3" name="fstype" value="ext4"/>
          <nvpair id="fs-p4" name="options" value="noatime,nodev"/>
        </instance_attributes>
      </primitive>
      <primitive id="mariadb" class="systemd" type="mariadb">
        <operations>
          <op id="db-mon" name="monitor" interval="10s" on-fail="standby"/>
          <op id="db-stop" name="stop" interval="0" timeout="5m"/>
        </operations>
      </primitive>
      <primitive id="db-ip" class="ocf" provider="heartbeat" type="IPaddr2">
        <instance_attributes id="ip-p">
          <nvpair id="ip-p1" name="ip" value="2001:db8::50"/>
          <nvpair id="ip-p2" name="cidr_netmask" value="64"/>
          <nvpair id="ip-p3" name="nic" value="bond0"/>
        </instance_attributes>
      </primitive>
    </group>
    <clone id="proxy-clone">
      <primitive id="proxy" class="systemd" type="haproxy"/>
    </clone>
    <primitive id="reports" class="systemd" type="reports@daily"/>
    <clone id="ping-clone">
      <primitive id="ping" class="ocf" provider="pacemaker" type="ping">
        <instance_attributes id="ping-p">
          <nvpair id="ping-hosts" name="host_list" value="192.0.2.254"/>
        </instance_attributes>
      </primitive>
    </clone>
  </resources>
  <constraints>
    <rsc_colocation id="db-with-proxy" rsc="db" with-rsc="proxy-clone" score="INFINITY"/>
    <rsc_colocation id="reports-apart" rsc="reports" with-rsc="db" score="-INFINITY"/>
    <rsc_location id="cli-prefer-db" rsc="db">
      <rule id="prefer" score="INFINITY">
        <expression id="prefer-e" attribute="#uname" operation="eq" value="db2"/>
      </rule>
    </rsc_location>
    <rsc_location id="db-connected" rsc="db">
      <rule id="connected" score="-INFINITY" boolean-op="or">
        <expression id="c1" attribute="pingd" operation="not_defined"/>
        <expression id="c2" attribute="pingd" operation="lt" value="1"/>
      </rule>
    </rsc_location>
  </constraints>
  <fencing-topology>
    <fencing-level id="l1" index="1" target="db1" devices="ipmi-db1"/>
    <fencing-level id="l2" index="2" target="db1" devices="pdu"/>
  </fencing-topology>
  <alerts>
    <alert id="chat" path="/usr/local/bin/chat">
      <recipient id="chat-to" value="https://chat.example.org/SECRET-of-chat"/>
    </alert>
  </alerts>
</configuration>
