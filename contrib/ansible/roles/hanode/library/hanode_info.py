#!/usr/bin/python
"""Reports what is installed on a host, and which clusters it is a member of. It changes nothing."""

import glob
import json
import os

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.hanode import PROGRAMS, HanodeError, run, status_with_quorum

STATE_DIRECTORIES = {"node": "/var/lib/hanode", "witness": "/var/lib/hanode-witness/*"}
UNIT_DIRECTORIES = ("/etc/systemd/system", "/usr/lib/systemd/system", "/lib/systemd/system")


def identities(module, role):
    for path in sorted(glob.glob(STATE_DIRECTORIES[role] + "/identity.json")):
        directory = os.path.dirname(path)
        try:
            with open(path) as f:
                identity = json.load(f)
            found = {key: identity[key] for key in ("cluster", "cluster_id", "name")}
        except (OSError, ValueError, KeyError) as e:
            module.fail_json(msg="cannot read %s: %s" % (path, e))
        yield dict(found, path=directory, removed=os.path.exists(directory + "/removed"))


def succeeds(function, *args):
    try:
        function(*args)
    except HanodeError:
        return False
    return True


def main():
    module = AnsibleModule({"role": {"choices": list(PROGRAMS), "required": True}}, supports_check_mode=True)
    if os.geteuid() != 0:  # an unreadable state directory would look like a host that is not a member
        module.fail_json(msg="The hanode role must run as root. Set 'become: true' in the play.")
    role = module.params["role"]
    program = PROGRAMS[role]
    found = list(identities(module, role))
    if role == "node" and not found and succeeds(run, module, ["member", "list"]):
        module.fail_json(msg="A hanode daemon is running, but its state is not in /var/lib/hanode. The role supports only that directory.")
    module.exit_json(
        changed=False, role=role, program=program, identities=found,
        installed=os.path.exists("/usr/bin/" + program),
        has_unit=any(os.path.exists("%s/%s.service" % (d, program)) for d in UNIT_DIRECTORIES),
        has_needrestart_rule=any(os.path.exists("/etc/needrestart/conf.d/%s.conf" % p) for p in PROGRAMS.values()),
        quorum=role == "node" and bool(found) and succeeds(status_with_quorum, module))


if __name__ == "__main__":
    main()
