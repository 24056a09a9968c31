interface eth0
virtual_router_id 3
virtual_ipaddress {
    192.0.2.3/24
}
track_script {
    port
}
