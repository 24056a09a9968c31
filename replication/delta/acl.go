package delta

import (
	"encoding/binary"
	"slices"
)

// The kernel of each replica derives a few things itself: it keeps the permission bits and the access ACL in agreement, and it
// removes file capabilities when a file is written. This file does the same for a state.

// Extended attributes with a meaning for the kernel.
const (
	AccessACL  = "system.posix_acl_access"
	DefaultACL = "system.posix_acl_default"
	capability = "security.capability"
)

// An ACL is a version of 4 bytes, and then entries of 8: tag, permissions and id. See linux/posix_acl_xattr.h.
const (
	aclHeader, aclEntry = 4, 8

	tagOwner      = 0x01
	tagNamedUser  = 0x02
	tagGroup      = 0x04
	tagNamedGroup = 0x08
	tagMask       = 0x10
	tagOther      = 0x20
)

// modeEntries returns the offsets of the permissions that correspond to the mode's bits for others, the group and the owner.
func modeEntries(acl []byte) (at [3]int, extended bool) {
	for i := aclHeader; i+aclEntry <= len(acl); i += aclEntry {
		switch binary.LittleEndian.Uint16(acl[i:]) {
		case tagOther:
			at[0] = i + 2
		case tagGroup:
			at[1] = i + 2
		case tagMask: // it follows the group's entry
			at[1], extended = i+2, true
		case tagOwner:
			at[2] = i + 2
		default:
			extended = true
		}
	}
	return at, extended
}

// setXattr and the functions below replace the slice of attributes, because earlier versions of the inode share it.
func (n *Inode) setXattr(name string, value []byte) {
	if name == AccessACL || name == DefaultACL {
		if len(value) < aclHeader+aclEntry {
			n.removeXattr(name)
			return
		}
		value = slices.Clone(value)
		for i := aclHeader; i+aclEntry <= len(value); i += aclEntry {
			if tag := binary.LittleEndian.Uint16(value[i:]); tag != tagNamedUser && tag != tagNamedGroup {
				binary.LittleEndian.PutUint32(value[i+4:], 1<<32-1)
			}
		}
	}
	if name == AccessACL {
		at, extended := modeEntries(value)
		n.Mode = n.Mode&^0o777 | uint32(value[at[2]]&7)<<6 | uint32(value[at[1]]&7)<<3 | uint32(value[at[0]]&7)
		if !extended {
			n.removeXattr(name)
			return
		}
	}
	n.removeXattr(name)
	i, _ := n.findXattr(name)
	n.Xattrs = slices.Insert(slices.Clone(n.Xattrs), i, Xattr{name, string(value)})
}

func (n *Inode) removeXattr(name string) {
	if i, ok := n.findXattr(name); ok {
		n.Xattrs = slices.Delete(slices.Clone(n.Xattrs), i, i+1)
	}
}

func (n *Inode) chmod(mode uint32) {
	n.Mode = n.Type() | mode&0o7777
	if value, ok := n.Xattr(AccessACL); ok {
		acl := []byte(value)
		at, _ := modeEntries(acl)
		for class, i := range at {
			acl[i] = byte(mode >> (3 * class) & 7)
		}
		n.setXattr(AccessACL, acl)
	}
}
