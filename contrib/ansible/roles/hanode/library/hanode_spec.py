#!/usr/bin/python
"""Makes a text the cluster's spec. Check mode reports the cluster's own plan, and diff mode shows the changed lines."""

import difflib

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.hanode import HanodeError, describe, run, status_with_quorum


def diff(module, before, after):
    if not module._diff:
        return {}
    return {"prepared": "".join(difflib.unified_diff(before.splitlines(True), after.splitlines(True), "current spec", "hanode_spec"))}


def converge(module, text):
    p = module.params
    try:
        status = status_with_quorum(module)
    except HanodeError as e:
        if not module.check_mode:
            raise
        module.warn("The spec was not checked, because the cluster is not available: %s" % e)
        return {"changed": True}
    version = status["cluster"]["spec_version"]
    current = run(module, ["spec", "show", str(version)])["text"] if version else ""
    result = {"changed": current != text, "spec_version": version, "diff": diff(module, current, text)}
    if not result["changed"]:
        return result
    if p["members_pending"]:
        module.warn("The spec was not checked, because some members have not joined yet")
        return result

    removed = [s["name"] for s in status["services"] if s["name"] in p["remove"]]
    # With --base, the cluster refuses the change if someone else applies a spec after the plan was made.
    args = ["apply", "-", "--base=%d" % version, "--timeout=%ds" % p["timeout"]] + ["--remove=" + name for name in removed]
    plan = run(module, args + ["--plan"], stdin=text)
    result["changes"] = [{key: c[key] for key in ("object", "key", "class")} for c in plan["changes"]]
    exempt = ["service " + s["name"] for s in status["services"] if s["state"] == "stopped" or s["name"] in removed]
    restarts = sorted({c["object"] for c in plan["changes"] if c["class"] == "needs stop" and c["object"] not in exempt})
    if restarts and not p["allow_restart"]:
        raise HanodeError("The spec was not applied, because it restarts %s. Set hanode_allow_restart to accept the outage" % ", ".join(restarts))
    if module.check_mode:
        for warning in plan["warnings"]:
            module.warn(warning)
        return result

    outcome = run(module, args + ["--yes", "--reason=" + p["reason"]], stdin=text)
    for problem in outcome["problems"]:
        module.warn(describe(problem))
    return dict(result, changed=outcome["spec_version"] != version, spec_version=outcome["spec_version"])


def main():
    module = AnsibleModule({
        "content": {"required": True, "no_log": True},  # a spec can contain passwords
        "reason": {"default": ""},
        "remove": {"type": "list", "elements": "str", "default": []},
        "allow_restart": {"type": "bool", "default": False},
        "members_pending": {"type": "bool", "default": False},
        "timeout": {"type": "int", "default": 120},
    }, supports_check_mode=True)
    text = module.params["content"]
    try:
        module.exit_json(**converge(module, text if text.endswith("\n") else text + "\n"))  # lookup('file') strips the last newline
    except HanodeError as e:
        module.fail_json(msg=str(e))


if __name__ == "__main__":
    main()
