# A qemu virtual machine (VM) with a replicated disk. Writes that the VM has fsynced survive a failover.
#
# The VM must boot with a BIOS, run qemu-guest-agent, use DHCP, and power off when its ACPI power button is pressed.
#
# [each node] Install qemu, and create its user with the same UID:
#     apt install -y socat qemu-utils qemu-system-x86
#     groupadd --force --system kvm
#     useradd --uid 64070 --groups kvm --no-create-home --shell /usr/sbin/nologin hanode-vm
# [each node] Create a script that sends one command to a VM's agent, and waits for the reply to that command:
#     echo '#!/bin/sh' > /usr/local/bin/qga && chmod 755 /usr/local/bin/qga
#     echo '[ "$3" ] || exec socat "UNIX-CONNECT:$1" "EXEC:$0 $1 $2 connected,nofork"' >> /usr/local/bin/qga
#     printf '%s\n' 'printf "\377{\"execute\": \"%s\", \"id\": %d}\n" "$2" $$' >> /usr/local/bin/qga
#     echo 'while read -r reply; do case $reply in *"\"id\": $$"[,}]*) break; esac; done' >> /usr/local/bin/qga
#     echo 'echo "${reply:-qemu closed the connection}" >&2; case $reply in *\"return\":*) exit 0; esac; exit 1' >> /usr/local/bin/qga
# [first node] Shut down the VM. Convert its disk image (here vm.qcow2), and move the result into a volume:
#     install -d -m 700 /srv/vm && qemu-img convert -O raw vm.qcow2 /srv/vm/disk.raw && chown -R hanode-vm: /srv/vm
#     hanode volume adopt vm/disk --from /srv/vm
#
# docs/guides/virtual-machines.md explains the options, and how to connect the VM to a bridge.

service "vm" {
  nodes      = ["a", "b"]
  same_files = ["/usr/local/bin/qga"]

  vip "10.0.0.70/24" {}

  volume "disk" {
    path = "/srv/vm"
    mode = "sync-on-fsync"
  }

  rewind {}

  drill {
    at         = "03:30"
    memory_max = "2GiB" # more than the VM's memory
  }

  process "qemu" {
    start = [
      "/usr/bin/qemu-system-x86_64", "-name", "vm", "-nodefaults", "-sandbox", "on",
      "-machine", "q35,accel=kvm:tcg", "-cpu", "max", "-smp", "1", "-m", "1G",
      "-drive", "file=/srv/vm/disk.raw,format=raw,if=virtio,cache=writeback,discard=unmap", # cache=unsafe would lose fsynced writes
      "-netdev", "user,id=net,hostfwd=tcp::2222-:22,hostfwd=tcp::8082-:80",
      "-device", "virtio-net-pci,netdev=net,mac=52:54:00:00:00:70",
      "-chardev", "socket,id=agent,path=/run/vm/agent,server=on,wait=off",
      "-device", "virtio-serial-pci", "-device", "virtserialport,chardev=agent,name=org.qemu.guest_agent.0",
      "-monitor", "unix:/run/vm/monitor,server=on,wait=off",
      "-serial", "unix:/run/vm/console,server=on,wait=off",
      "-vga", "std", "-vnc", "unix:/run/vm/vnc",
    ]

    # Press the power button until qemu has exited. A VM that is still booting misses the first press.
    stop              = ["/bin/sh", "-c", "while echo system_powerdown; do sleep 1; done | socat - UNIX-CONNECT:/run/vm/monitor > /dev/null"]
    stop_timeout      = "2m"
    start_timeout     = "10m"
    user              = "hanode-vm"
    runtime_directory = "/run/vm"
  }

  check "agent" {
    exec    = ["/usr/local/bin/qga", "/run/vm/agent", "guest-ping"]
    user    = "hanode-vm"
    every   = "2s"
    timeout = "5s"
    for     = "1m" # longer than a reboot of the VM
  }

  hook "freeze" {
    at      = "before-mark"
    exec    = ["/usr/local/bin/qga", "/run/vm/agent", "guest-fsfreeze-freeze"]
    user    = "hanode-vm"
    timeout = "30s"
  }

  # This hook also runs if the freeze has failed. It waits longer than the check, so the VM is either thawed or restarted.
  hook "thaw" {
    at      = "after-mark"
    exec    = ["/usr/local/bin/qga", "/run/vm/agent", "guest-fsfreeze-thaw"]
    user    = "hanode-vm"
    timeout = "5m"
  }
}
