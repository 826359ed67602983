package host

import (
	"io/fs"
	"testing"
	"testing/fstest"
)

func files(pairs ...string) fstest.MapFS {
	root := fstest.MapFS{}
	for i := 0; i < len(pairs); i += 2 {
		root[pairs[i]] = &fstest.MapFile{Data: []byte(pairs[i+1] + "\n")}
	}
	return root
}

func TestMemoryWithinCgroups(t *testing.T) {
	f := func(want int64, pairs ...string) {
		t.Helper()
		if got := memory(files(append(pairs, "proc/meminfo", "MemTotal:        8192 kB\nMemFree: 1 kB")...)); got != want {
			t.Errorf("got %d, want %d", got, want)
		}
	}
	const groups, v2, v1 = "proc/self/cgroup", "sys/fs/cgroup/", "sys/fs/cgroup/memory/"
	f(8 << 20)
	f(8<<20, groups, "0::/a/b", v2+"a/b/memory.max", "max")
	f(4096, groups, "0::/a/b", v2+"a/b/memory.max", "8192", v2+"a/memory.high", "4096")
	f(4096, groups, "0::/", v2+"memory.max", "4096") // a container
	f(4096, groups, "5:cpu:/x\n4:memory:/docker/1", v1+"memory.limit_in_bytes", "4096")
	f(8<<20, groups, "4:memory:/", v1+"memory.limit_in_bytes", "9223372036854771712")
	if got := memory(files()); got != 0 {
		t.Errorf("without /proc: %d", got)
	}
}

func TestSpinningDisks(t *testing.T) {
	root := files("sys/devices/nvme0n1/queue/rotational", "0", "sys/devices/sda/queue/rotational", "1")
	for name, target := range map[string]string{"259:0": "nvme0n1", "259:1": "nvme0n1/nvme0n1p1", "8:1": "sda/sda1"} {
		root["sys/dev/block/"+name] = &fstest.MapFile{Mode: fs.ModeSymlink, Data: []byte("../../devices/" + target)}
	}
	for dev, want := range map[[2]uint32]bool{{259, 0}: false, {259, 1}: false, {8, 1}: true, {0, 40}: true} {
		if got := maySpin(root, dev[0], dev[1]); got != want {
			t.Errorf("device %v may spin: %v", dev, got)
		}
	}
}
