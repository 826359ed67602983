package host

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

// Resources are what a broker may use of its machine.
type Resources struct {
	Memory     int64 // bytes, within the limits of its cgroups; 0: unknown
	Cores      int
	SolidState bool // no data directory is known or suspected to be on a spinning disk
}

// Probe returns the resources of this process, whose data directories need not exist yet.
func Probe(dirs []string) Resources {
	root := os.DirFS("/")
	spins := func(dir string) bool {
		major, minor, ok := device(dir)
		return !ok || maySpin(root, major, minor)
	}
	return Resources{Memory: memory(root), Cores: runtime.GOMAXPROCS(0), SolidState: !slices.ContainsFunc(dirs, spins)}
}

// memory returns the least of the machine's memory and the limits of the process's cgroup and its parents.
func memory(root fs.FS) (bytes int64) {
	lower := func(n int64) {
		if n > 0 && (bytes == 0 || n < bytes) {
			bytes = n
		}
	}
	var kib int64
	fmt.Sscanf(readLine(root, "proc/meminfo"), "MemTotal: %d", &kib)
	if lower(kib << 10); bytes == 0 {
		return 0 // an unlimited cgroup of version 1 has a huge limit
	}
	groups, _ := fs.ReadFile(root, "proc/self/cgroup")
	for line := range strings.Lines(string(groups)) {
		_, line, _ = strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(line, ":")
		mount, files := "sys/fs/cgroup", []string{"memory.max", "memory.high"}
		if slices.Contains(strings.Split(controllers, ","), "memory") {
			mount, files = "sys/fs/cgroup/memory", []string{"memory.limit_in_bytes"}
		} else if controllers != "" {
			continue
		}
		for dir := path.Join(mount, path.Clean("/"+group)); len(dir) >= len(mount); dir = path.Dir(dir) {
			for _, name := range files {
				n, _ := strconv.ParseInt(readLine(root, dir+"/"+name), 10, 64) // or "max"
				lower(n)
			}
		}
	}
	return bytes
}

// maySpin reports whether the kernel does not call a block device solid-state.
func maySpin(root fs.FS, major, minor uint32) bool {
	link := fmt.Sprintf("sys/dev/block/%d:%d", major, minor)
	target, _ := fs.ReadLink(root, link)
	dev := path.Join(path.Dir(link), target)
	// A partition has no queue of its own, and its parent is the disk.
	return readLine(root, dev+"/queue/rotational") != "0" && readLine(root, path.Dir(dev)+"/queue/rotational") != "0"
}

// readLine returns the first line of a file, or "".
func readLine(root fs.FS, name string) string {
	content, _ := fs.ReadFile(root, name)
	line, _, _ := strings.Cut(string(content), "\n")
	return line
}
