package api

// Restore points. The operations that show or copy files bypass their permissions, so they need the role admin.
var (
	OpRewindList = Define[RewindQuery, *Archives](Operation{Name: "rewind list", Route: "GET /v1/rewind", Role: RoleRead, Query: []string{"service", "local"},
		Summary: "Lists the restore points, gaps, bookmarks and disk space of a service on each archiving node."})
	OpRewindResolve = Define[PointQuery, *RestorePoint](Operation{Name: "rewind resolve", Route: "GET /v1/rewind/point", Role: RoleRead,
		Query: []string{"service", "when", "timezone"}, Summary: "Returns the restore point that a time, a bookmark or a position selects on this node."})
	OpRewindMark = Define[MarkRequest, *RestorePoint](Operation{Name: "rewind mark", Route: "POST /v1/rewind/mark", Role: RoleOperate, NoPlan: true,
		Summary: "Sets a bookmark on all replicas, between the `before-mark` and `after-mark` hooks."})
	OpRewindFind = Define[FindQuery, *PathHistory](Operation{Name: "rewind find", Route: "POST /v1/rewind/find", Role: RoleAdmin,
		Summary: "Lists when a path was created, changed, moved or deleted."})
	OpRewindOpen = Define[OpenRequest, *OpenSnapshot](Operation{Name: "rewind open", Route: "POST /v1/rewind/open", Role: RoleAdmin, NoPlan: true,
		Summary: "Mounts a restore point read-only on this node."})
	OpRewindClose = Define[CloseRequest, List[OpenSnapshot]](Operation{Name: "rewind close", Route: "POST /v1/rewind/close", Role: RoleAdmin, NoPlan: true,
		Summary: "Unmounts snapshots on this node, and returns them."})
	OpRewindRestore = Define[RestoreRequest, *Restored](Operation{Name: "rewind restore", Route: "POST /v1/rewind/restore", Role: RoleAdmin, NoPlan: true,
		Summary: "Copies a file or a directory from a restore point to a directory on this node."})
	OpRewindFetch = Define[ArchiveFetch, ArchiveFetch](Operation{Name: "rewind fetch", Route: "POST /v1/rewind/fetch", Role: RoleAdmin,
		Summary: "Reads a part of this node's archive. Nodes call it to repair their own."})
)
