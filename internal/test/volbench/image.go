package main

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication/image"
)

// imageSystem is a volume with the image layout in mode sync-on-fsync.
const imageSystem = "hanode-image"

// mountedImage is the image of this process, if it is an active node that has one.
var mountedImage *image.Image

func mountImage(path string) error {
	_ = image.MarkIOFlusher() // the benchmark does not run out of memory
	mountedImage = image.New(image.Config{Path: path, Size: diskSize}, "/proc/self/exe", "image")
	_, err := mountedImage.Mount()
	return err
}

// untilDurable reports the rate of so many operations, including the syncfs that makes them durable. The files stay until the system is removed.
func untilDurable(j *job, workload string, operations int, work func(dir string) error) error {
	dir := j.at(workload)
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	d, err := os.Open(j.dir)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := unix.Syncfs(int(d.Fd())); err != nil {
		return err
	}
	start := time.Now()
	if err := errors.Join(work(dir), unix.Syncfs(int(d.Fd())), d.Sync()); err != nil { // fsync for a volume that syncfs does not reach
		return err
	}
	j.say(workload, "op/s", float64(operations)/time.Since(start).Seconds())
	return nil
}

// createDurable creates 20,000 files of 4 KiB in 40 directories.
func createDurable(j *job) error {
	const files, perDirectory = 20000, 500
	data := randomBytes(4096)
	return untilDurable(j, "create_4k_durable", files, func(dir string) error {
		for n := range files {
			parent := filepath.Join(dir, fmt.Sprint(n/perDirectory))
			if n%perDirectory == 0 {
				if err := os.Mkdir(parent, 0o755); err != nil {
					return err
				}
			}
			if err := os.WriteFile(filepath.Join(parent, fmt.Sprint("f", n)), data, 0o644); err != nil {
				return err
			}
		}
		return nil
	})
}

// untarDurable unpacks 10,000 files of up to 16 KiB in 1,000 directories with tar(1).
func untarDurable(j *job) error {
	const directories, perDirectory = 1000, 10
	var b bytes.Buffer
	w, r, data := tar.NewWriter(&b), rand.New(rand.NewPCG(1, 2)), randomBytes(16<<10)
	for d := range directories {
		w.WriteHeader(&tar.Header{Name: fmt.Sprintf("d%d/", d), Mode: 0o755, Typeflag: tar.TypeDir, ModTime: time.Unix(1.6e9, 0)})
		for f := range perDirectory {
			size := r.IntN(len(data))
			w.WriteHeader(&tar.Header{Name: fmt.Sprintf("d%d/f%d", d, f), Mode: 0o644, Typeflag: tar.TypeReg, ModTime: time.Unix(1.6e9, 0), Size: int64(size)})
			w.Write(data[:size])
		}
	}
	fd, err := unix.MemfdCreate("archive", unix.MFD_CLOEXEC)
	if err != nil {
		return err
	}
	archive := os.NewFile(uintptr(fd), "archive")
	defer archive.Close()
	if err := w.Close(); err != nil {
		return err
	}
	if _, err := archive.WriteAt(b.Bytes(), 0); err != nil {
		return err
	}
	return untilDurable(j, "untar_durable", directories*(perDirectory+1), func(dir string) error {
		cmd := exec.Command("tar", "xf", "-", "-C", dir)
		cmd.Stdin = archive
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("tar: %w: %s", err, out)
		}
		return nil
	})
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{}).Read(b)
	return b
}
