<cib crm_feature_set="3.16.2" validate-with="pacemaker-3.9" epoch="41" num_updates="3" admin_epoch="0" have-quorum="1">
  <configuration>
    <crm_config>
      <cluster_property_set id="cib-bootstrap-options">
        <nvpair id="o1" name="cluster-name" value="shop"/>
        <nvpair id="o2" name="stonith-enabled" value="false"/>
        <nvpair id="o3" name="no-quorum-policy" value="ignore"/>
      </cluster_property_set>
    </crm_config>
    <nodes>
      <node id="1" uname="Web1.example.org"/>
      <node id="2" uname="web2.example.org"/>
      <node id="3" uname="spare.example.org"/>
    </nodes>
    <resources>
      <clone id="pages-clone">
        <primitive id="pages" class="ocf" provider="linbit" type="drbd">
          <instance_attributes id="pages-p">
            <nvpair id="pages-r" name="drbd_resource" value="pages"/>
          </instance_attributes>
          <operations>
            <op id="pages-m" name="monitor" interval="29s" role="Promoted"/>
          </operations>
        </primitive>
        <meta_attributes id="pages-clone-m">
          <nvpair id="pages-c1" name="promotable" value="true"/>
          <nvpair id="pages-c2" name="promoted-max" value="1"/>
          <nvpair id="pages-c3" name="notify" value="true"/>
        </meta_attributes>
      </clone>
      <primitive id="WebSite" class="ocf" provider="heartbeat" type="apache">
        <instance_attributes id="site-p">
          <nvpair id="site-p1" name="configfile" value="/etc/apache2/apache2.conf"/>
          <nvpair id="site-p2" name="statusurl" value="http://localhost/${status}"/>
        </instance_attributes>
        <meta_attributes id="site-m">
          <nvpair id="site-m1" name="migration-threshold" value="3"/>
          <nvpair id="site-m2" name="failure-timeout" value="PT5M"/>
        </meta_attributes>
        <operations>
          <op id="site-start" name="start" interval="0s" timeout="40s"/>
          <op id="site-mon" name="monitor" interval="1min" timeout="25"/>
        </operations>
      </primitive>
      <primitive id="WebFS" class="ocf" provider="heartbeat" type="Filesystem">
        <instance_attributes id="fs-p">
          <nvpair id="fs-p1" name="device" value="/dev/drbd1"/>
          <nvpair id="fs-p2" name="directory" value="/var/www/html/"/>
          <nvpair id="fs-p3" name="fstype" value="xfs"/>
        </instance_attributes>
      </primitive>
      <primitive id="WebIP" class="ocf" provider="heartbeat" type="IPaddr2">
        <instance_attributes id="ip-p">
          <nvpair id="ip-p1" name="ip" value="192.0.2.50"/>
          <nvpair id="ip-p2" name="cidr_netmask" value="255.255.255.0"/>
        </instance_attributes>
        <operations>
          <op id="ip-mon" name="monitor" interval="30s"/>
        </operations>
      </primitive>
    </resources>
    <constraints>
      <rsc_colocation id="site-with-ip" rsc="WebSite" with-rsc="WebIP" score="INFINITY"/>
      <rsc_colocation id="site-with-fs" rsc="WebSite" with-rsc="WebFS" score="INFINITY"/>
      <rsc_colocation id="fs-with-drbd" rsc="WebFS" with-rsc="pages-clone" with-rsc-role="Promoted" score="INFINITY"/>
      <rsc_order id="drbd-then-fs" first="pages-clone" first-action="promote" then="WebFS" then-action="start"/>
      <rsc_order id="fs-then-site" first="WebFS" then="WebSite"/>
      <rsc_order id="ip-then-site" first="WebIP" then="WebSite"/>
      <rsc_location id="site-prefers" rsc="WebSite" node="web2.example.org" score="50"/>
    </constraints>
    <rsc_defaults>
      <meta_attributes id="defaults">
        <nvpair id="d1" name="resource-stickiness" value="100"/>
      </meta_attributes>
    </rsc_defaults>
    <op_defaults>
      <meta_attributes id="op-defaults">
        <nvpair id="d2" name="timeout" value="2min"/>
      </meta_attributes>
    </op_defaults>
  </configuration>
  <status>
    <node_state id="1" uname="Web1.example.org" in_ccm="true"/>
  </status>
</cib>
