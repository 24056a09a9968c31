"""Decides from the state of all hosts whether one host creates the cluster, joins it or is already a member."""


def _find_cluster(nodes, cluster):
    """Returns the ID of the cluster that the nodes belong to, or None, and a problem."""
    ids = {}
    for host in nodes:
        for identity in host["identities"]:
            if identity["cluster"] != cluster:
                return None, "%s is a member of the cluster %s, but hanode_cluster is %s. Correct the variable or the inventory." % (
                    host["item"], identity["cluster"], cluster)
            ids.setdefault(identity["cluster_id"], []).append(host["item"])
    if len(ids) > 1:
        return None, "The nodes belong to different clusters: %s. Run 'hanode leave --wipe' on those that are in the wrong one." % (
            " and ".join(", ".join(hosts) for hosts in ids.values()))
    return next(iter(ids), None), ""


def _why_not_create(hosts, cluster):
    """Returns why a new cluster could be a duplicate of an existing one."""
    for host in hosts:
        if "identities" not in host:
            return ("No reachable node is a member of a cluster, and %s could not be inspected. "
                    "The role does not create a cluster while one may already exist. Make the host reachable and run it again." % host["item"])
        if any(identity["cluster"] == cluster for identity in host["identities"]):
            return ("No node is a member of a cluster, but %s is the witness of a cluster named %s. If that is another cluster, choose a different "
                    "hanode_cluster. If its nodes were lost, restore a backup, or run 'hanode-witness leave %s --wipe' to start over." % (
                        host["item"], cluster, cluster))
    return ""


def hanode_plan(hosts, me, name, cluster, play):
    """hosts are the results of hanode_info in inventory order, and play names the hosts that this run may change."""
    own = next(host for host in hosts if host["item"] == me)
    if "identities" not in own:
        return {"problem": "%s could not be inspected: %s" % (me, own.get("msg", "it is unreachable"))}
    nodes = [host for host in hosts if host.get("role") == "node"]
    cluster_id, problem = _find_cluster(nodes, cluster)
    if problem:
        return {"problem": problem}
    plan = {key: own[key] for key in ("role", "program", "installed", "has_unit", "has_needrestart_rule")}
    plan.update(name=name, problem="")

    if cluster_id is None:
        founders = [host["item"] for host in nodes if host["item"] in play]
        problem = _why_not_create(hosts, cluster)
        if problem or not founders:
            return {"problem": problem or "The cluster does not exist yet. Include a node in --limit, so that it can be created."}
        return dict(plan, operator=founders[0], action="init" if me == founders[0] else "join")

    members = [host for host in nodes if host["identities"] and not host["identities"][0]["removed"]]
    if not members:
        return {"problem": "All reachable nodes were removed from the cluster. Add a current member to hanode_nodes."}
    plan["operator"] = min(members, key=lambda host: (not host["quorum"], host["item"] not in play))["item"]
    identity = next((i for i in own["identities"] if i["cluster_id"] == cluster_id), None)
    if identity is None:
        return dict(plan, action="join")
    if identity["removed"]:
        return {"problem": "%s was removed from the cluster. Remove it from the inventory, or move %s away to add it again." % (me, identity["path"])}
    if identity["name"] != name:
        return {"problem": "%s is the member %s, but its hanode_name is %s. A member cannot be renamed, so correct the variable." % (
            me, identity["name"], name)}
    return dict(plan, action="none")


class FilterModule:
    def filters(self):
        return {"hanode_plan": hanode_plan}
