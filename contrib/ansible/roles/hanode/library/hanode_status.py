#!/usr/bin/python
"""Waits until the cluster has a quorum and the named members are ready, and returns all members. In check mode it does not wait."""

import time

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.hanode import HanodeError, status_with_quorum


def require_ready(members, names):
    by_name = {m["name"]: m for m in members}
    running = [m for m in members if m["state"] not in ("silent", "down") and m["version"]]
    for name in names:
        member = by_name.get(name)
        if member is None:
            raise HanodeError("%s is not a member of the cluster. If it was removed, move its state directory away" % name)
        if member not in running:
            raise HanodeError("%s is unreachable. Check its daemon, and that port 7400 is open for TCP and UDP" % name)
        if member["state"] == "joining" and len(running) >= 3:  # a smaller cluster has only one voter
            raise HanodeError("%s has not received its vote yet. Run 'hanode member list' on a node" % name)


def main():
    module = AnsibleModule({
        "members": {"type": "list", "elements": "str", "default": []},
        "timeout": {"type": "int", "default": 120},
    }, supports_check_mode=True)
    deadline = time.monotonic() + module.params["timeout"]
    while True:
        try:
            members = status_with_quorum(module)["members"]
            require_ready(members, module.params["members"])
            module.exit_json(changed=False, members=[{key: m[key] for key in ("name", "role", "state", "vote", "version")} for m in members])
        except HanodeError as e:
            if module.check_mode:
                module.exit_json(changed=False, members=[], msg=str(e))
            if time.monotonic() > deadline:
                module.fail_json(msg="Timed out after %d s: %s" % (module.params["timeout"], e))
        time.sleep(0.5)


if __name__ == "__main__":
    main()
