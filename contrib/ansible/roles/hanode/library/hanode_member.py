#!/usr/bin/python
"""Creates a cluster on this host, or joins one if a token is given. It does not start the daemon."""

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.hanode import PROGRAMS, HanodeError, run


def main():
    module = AnsibleModule({
        "role": {"choices": list(PROGRAMS), "required": True},
        "cluster": {},
        "token": {"no_log": True},
        "name": {"required": True},
        "advertise": {"required": True},
        "links": {"type": "list", "elements": "str", "default": []},
        "reached_at": {"type": "list", "elements": "str", "default": []},
        "site": {"default": ""},
        "timeout": {"type": "int", "default": 120},
    }, required_one_of=[("cluster", "token")], mutually_exclusive=[("cluster", "token")], supports_check_mode=True)
    p = module.params
    if not p["advertise"]:
        module.fail_json(msg="Set hanode_advertise to the IP address at which the other members reach this host.")
    if module.check_mode:
        module.exit_json(changed=True)

    args = ["join", "--token=-"] if p["token"] else ["init", "--cluster=" + p["cluster"]]
    args += ["--name=" + p["name"], "--advertise=" + p["advertise"], "--site=" + p["site"], "--timeout=%ds" % p["timeout"]]
    args += ["--link=" + address for address in p["links"]] + ["--reached-at=" + address for address in p["reached_at"]]
    try:
        result = run(module, args, stdin=p["token"], role=p["role"])
    except HanodeError as e:
        module.fail_json(msg=str(e))
    for warning in result.get("warnings") or []:
        module.warn("%s: %s" % (p["name"], warning))
    module.exit_json(changed=True)


if __name__ == "__main__":
    main()
