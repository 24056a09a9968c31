"""Runs the hanode command line for the modules of this role."""

import json

PROGRAMS = {"node": "hanode", "witness": "hanode-witness"}


class HanodeError(Exception):
    def __init__(self, message, code=""):
        super().__init__(message)
        self.code = code


def _documents(text):
    decoder = json.JSONDecoder()
    start = text.find("{")
    while start >= 0:
        try:
            document, end = decoder.raw_decode(text, start)
        except ValueError:
            return
        yield document
        start = text.find("{", end)


def describe(problem):
    """Formats a problem of a spec."""
    node = " on %s" % problem["node"] if problem.get("node") else ""
    return "line %d%s: %s (%s)" % (problem["line"], node, problem["text"], problem["do"])


def run(module, args, stdin=None, role="node"):
    """Returns the JSON result of a command, or raises HanodeError. Secrets belong in stdin, never in args."""
    argv = ["/usr/bin/" + PROGRAMS[role]] + args + ["--json"]
    try:
        status, out, err = module.run_command(argv, data=stdin, binary_data=True, expand_user_and_vars=False, handle_exceptions=False)
    except OSError as e:
        raise HanodeError("cannot run %s: %s" % (argv[0], e))
    if status == 0:
        return json.loads(out)
    for document in _documents(err):
        error = document.get("error")
        if error:
            lines = [": ".join(filter(None, [error["what"], error["why"]]))] + [describe(p) for p in error["problems"]] + [error["do"]]
            raise HanodeError(". ".join(filter(None, lines)), error["code"])
    for document in _documents(out):  # "status" and "spec check" report a result with a nonzero exit status
        return document
    raise HanodeError("%s exited with status %d: %s" % (" ".join(argv[:2]), status, err.strip()))


def status_with_quorum(module):
    """Returns the cluster's status, or raises HanodeError if this node has no quorum."""
    status = run(module, ["status"])
    if status["source"] != "live" or not status["cluster"]["quorum"]:
        raise HanodeError("the cluster has no quorum, or its daemon is not running. Run 'hanode status' on a node")
    return status
