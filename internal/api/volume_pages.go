package api

import (
	"context"
	"encoding/json"
	"fmt"
)

// SetPage asks for the files of divergent sets in pages. In the first request it is empty. For each
// set in the answer that has a NextCursor, the client repeats the request with that set's name,
// node and cursor.
type SetPage struct {
	Node   string `json:"node,omitempty"`
	Cursor int64  `json:"cursor,omitempty"`
}

// CountFiles returns the number of files in the set. An older daemon sends all files and no count.
func (s *AsideSet) CountFiles() int { return max(s.FileCount, len(s.Files)) }

// CollectSets runs a list or diff request and joins all pages into one answer. If limit is
// positive, it fails when the files need more bytes than that.
func CollectSets(ctx context.Context, r VolumeRequest, limit int, ask func(context.Context, VolumeRequest) (*VolumeAnswer, error)) (*VolumeAnswer, error) {
	r.Page = &SetPage{}
	out, err := ask(ctx, r)
	if err != nil {
		return nil, err
	}
	size := 0
	for i := range out.Sets {
		s := &out.Sets[i]
		for s.NextCursor != 0 {
			r.Set, r.Page = s.Set, &SetPage{Node: s.Node, Cursor: s.NextCursor}
			a, err := ask(ctx, r)
			if err != nil {
				return nil, err
			}
			if len(a.Sets) != 1 || a.Sets[0].NextCursor != 0 && a.Sets[0].NextCursor <= s.NextCursor {
				return nil, Errorf(CodeFailed, "%s did not send the next page of set %s: run the command again", s.Node, s.Set)
			}
			if limit > 0 {
				page, _ := json.Marshal(a.Sets[0].Files) // plain data
				if size += len(page); size > limit {
					return nil, &Error{Code: CodeFailed, What: fmt.Sprintf("set %s on %s has %d files, too many for one response", s.Set, s.Node, s.FileCount),
						Why: "the client is an older version that does not support pagination", Do: "run the command on " + s.Node + ", or upgrade hanode here"}
				}
			}
			s.Files, s.NextCursor = append(s.Files, a.Sets[0].Files...), a.Sets[0].NextCursor
		}
		s.FileCount = s.CountFiles()
	}
	return out, nil
}
