package journal

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"strings"
)

// filesFailedPrefix and the boot ID name a file that blocks the journal after a failed sync of the volume's files. The page cache can then
// show discarded writes that are not on the disk. Once that cache is gone, the replica is in the same state as after a power failure.
const filesFailedPrefix = "files-failed."

func (j *Journal) failFiles(err error) error {
	return j.failWithMark(filesFailedPrefix+j.lim.Bulk.Boot, fmt.Errorf("cannot sync the volume's files to disk: %w", err))
}

// checkFilesFailed refuses the journal after such a failure in this boot, and forgets earlier ones.
func (o *opening) checkFilesFailed(names []string) error {
	for _, name := range names {
		switch boot, ok := strings.CutPrefix(name, filesFailedPrefix); {
		case !ok:
		case boot == o.lim.Bulk.Boot || o.lim.Bulk.Boot == "":
			return fmt.Errorf("%w: the volume's files could not be synced (see %s). Unmount the failed file system, check it and mount it again, or reboot this node",
				ErrBroken, join(o.dir, name))
		default:
			if err := o.fs.Remove(join(o.dir, name)); err != nil {
				return err
			}
		}
	}
	return nil
}

// ForgetPageCache makes the next Open of the journal in dir assume, as after a reboot, that the files have only what is on their disk.
func ForgetPageCache(fs FS, dir, boot string) error {
	for _, name := range []string{markName, filesFailedPrefix + boot} {
		err := fs.Remove(join(dir, name))
		if err == nil {
			err = fs.SyncDir(dir)
		}
		if err != nil && !errors.Is(err, iofs.ErrNotExist) {
			return err
		}
	}
	return nil
}
