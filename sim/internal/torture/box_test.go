//go:build linux

package torture

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// TestPowerCuts cuts the power of a real file system: the broker is frozen under load, its
// file system shuts down, and the next broker starts on what has reached the image.
// It needs root, so it has to be asked for: TERALOG_BOX=1, or the number of cuts.
func TestPowerCuts(t *testing.T) {
	cuts := asked(t)
	if cuts == 1 {
		cuts = 24
	}
	onEachFileSystem(t, func(t *testing.T, fs fileSystem) {
		b := newBox(t, newLoopDisk(t, fs, t.TempDir(), 512<<20))
		b.start(t)
		b.makeTopics(t)
		for n := 0; n < cuts || n < cuts+maxExtraCuts && !b.lostAndTore(); n++ {
			b.cut(t, n)
		}
		b.end(t)
	})
}

// maxExtraCuts bounds the wait for a cut that loses records, and for one that tears a tail.
const maxExtraCuts = 50

func (b *box) lostAndTore() bool {
	return b.lost["async"] > 0 && b.found["cut"]+b.found["zero bytes"] > 0
}

// asked returns how much of a box test is wanted, and skips it if none is.
func asked(t *testing.T) int {
	n, _ := strconv.Atoi(os.Getenv("TERALOG_BOX"))
	if n == 0 {
		t.Skip("needs root and a loop-mounted image; set TERALOG_BOX=1, or to the number of power cuts")
	}
	return n
}

// A box is a machine that can lose its power.
type box struct {
	dir   string
	seed  uint64
	rnd   *rand.Rand
	boots int
	disk  *loopDisk

	p      *process
	h      *history
	c      *client.Client
	topics []loadTopic

	ends      map[wire.PartitionID]wire.Offset   // after the last start
	acked     map[wire.PartitionID][]ackedRecord // since the last start
	positions []position
	lost      map[string]int // acknowledged records, by flush mode
	told      map[string]int // positions answered TRUNCATED
	found     map[string]int // lines of recovery reports, by what they tell
}

// A position is where a reader stood when the power went: it had read the
// record before next, of that epoch.
type position struct {
	partition wire.PartitionID
	mode      string
	next      wire.Offset
	epoch     wire.Epoch
	keep      wire.Offset // what the first start after it still had; -1: not known yet
}

// The bounds of the topics with interval flush, which are promises.
const (
	boxFlushBytes = 64 << 10
	boxFlushEvery = 200 // ms
)

func newBox(t *testing.T, disk *loopDisk) *box {
	seed := uint64(time.Now().UnixNano())
	if s, err := strconv.ParseUint(os.Getenv("TERALOG_SEED"), 10, 64); err == nil {
		seed = s
	}
	t.Logf("seed %d", seed)
	b := &box{dir: t.TempDir(), disk: disk, seed: seed, rnd: rand.New(rand.NewPCG(seed, 0xB0C5)), h: newHistory(uint32(seed) | 1),
		ends: map[wire.PartitionID]wire.Offset{}, acked: map[wire.PartitionID][]ackedRecord{}, lost: map[string]int{}, told: map[string]int{}, found: map[string]int{}}
	t.Cleanup(func() {
		if b.p != nil {
			b.p.kill()
		}
	})
	return b
}

func (b *box) data() string { return filepath.Join(b.disk.point, "data") }
func (b *box) log() string  { return filepath.Join(b.dir, "broker.log") }

// launch starts a broker on a machine that was just switched on.
func (b *box) launch(t *testing.T) {
	t.Helper()
	b.boots++
	var err error
	b.p, err = spawn(b.log(), "sim", "broker", "-data-dir", b.data(), "-listen", "127.0.0.1:0", "-reserve", fmt.Sprint(1<<20),
		"-boot", fmt.Sprintf("boot-%d", b.boots))
	if err != nil {
		t.Fatal(err)
	}
}

// start starts a broker and waits until it serves.
func (b *box) start(t *testing.T) {
	t.Helper()
	b.launch(t)
	if err := b.p.serving(t.Context()); err != nil {
		t.Fatalf("%v\n%s", err, lastLines(b.log(), 20))
	}
	b.dial(t)
}

func (b *box) dial(t *testing.T) {
	t.Helper()
	var err error
	if b.c, err = dial(b.p.Addr); err != nil {
		t.Fatal(err)
	}
}

// serve starts the broker that users start, on the machine as it is.
func (b *box) serve(t *testing.T, listen string) {
	t.Helper()
	b.boots++
	var err error
	if b.p, err = spawn(b.log(), "serve", "--data-dir", b.data(), "--listen", listen, "--reserve", "1MiB"); err != nil {
		t.Fatal(err)
	}
	if err := b.p.serving(t.Context()); err != nil {
		t.Fatalf("%v\n%s", err, lastLines(b.log(), 20))
	}
}

func lastLines(name string, n int) string {
	text, _ := os.ReadFile(name)
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

func (b *box) makeTopics(t *testing.T) {
	for _, mode := range []string{"async", "interval", "sync"} {
		topic := loadTopic{name: "kept-" + mode, partitions: 2, flush: mode}
		settings := []wire.Setting{{Key: "flush", Value: mode}, {Key: "segment.bytes", Value: "1MiB"}, {Key: "retention.bytes", Value: "4MiB"},
			{Key: "flush.bytes", Value: fmt.Sprint(boxFlushBytes)}, {Key: "flush.interval", Value: fmt.Sprintf("%dms", boxFlushEvery)}}
		if mode == "async" {
			settings = settings[:3] // its background flush comes seldom enough to lose much
		}
		var err error
		if topic.id, err = b.c.CreateTopic(t.Context(), client.TopicSpec{Name: topic.name, Partitions: topic.partitions, Settings: settings}); err != nil {
			t.Fatal(err)
		}
		b.topics = append(b.topics, topic)
	}
}

// note keeps an acknowledgement; see load.
func (b *box) note(p wire.PartitionID, a client.Ack, size int) {
	b.acked[p] = append(b.acked[p], ackedRecord{a.Offset, a.Epoch, a.Time, int64(size)})
}

// stood notes where a reader stands; see load.
func (b *box) stood(id wire.PartitionID, next wire.Offset, epoch wire.Epoch) {
	b.h.mu.Lock()
	defer b.h.mu.Unlock()
	for _, topic := range b.topics {
		if topic.id == id.Topic && epoch != wire.NoEpoch {
			b.positions = append(b.positions, position{id, topic.flush, next, epoch, -1})
		}
	}
}

// cut works for a while, cuts the power, starts again and looks at what is left.
func (b *box) cut(t *testing.T, n int) {
	l := &load{h: b.h, seed: b.seed + uint64(n), c: b.c, topics: b.topics, churnModes: []string{"sync"}, prefix: fmt.Sprintf("%d-", n)}
	l.acked = b.note
	l.stopped = b.stood
	if err := l.begin(); err != nil {
		t.Fatal(err)
	}
	time.Sleep(50*time.Millisecond + time.Duration(b.rnd.Int64N(int64(2500*time.Millisecond))))
	b.power(t)
	l.abort()
	// Sometimes it goes again while the broker recovers.
	for b.rnd.IntN(3) == 0 {
		b.launch(t)
		time.Sleep(time.Duration(b.rnd.Int64N(int64(120 * time.Millisecond))))
		b.power(t)
	}
	b.start(t)
	b.look(t, n, l.standing)
	if bad := b.h.violations(); len(bad) > 0 {
		t.Fatalf("cut %d: %s", n, strings.Join(bad, "\n"))
	}
}

// power freezes the broker, and goes on with what its disk holds.
func (b *box) power(t *testing.T) {
	t.Helper()
	pid := b.p.PID
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	for !frozen(pid) {
		time.Sleep(time.Millisecond)
	}
	b.scatter(t)
	if b.rnd.IntN(2) == 0 {
		b.disk.commitLog(t)
	}
	b.disk.shutDown(t)
	noError(t, b.p.kill())
	b.disk.remount(t)
}

// frozen reports whether every thread of a process has stopped, so that no call
// of it is still at work on the disk.
func frozen(pid int) bool {
	stats, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	for _, name := range stats {
		text, err := os.ReadFile(name)
		if err != nil {
			return false
		}
		_, state, _ := strings.Cut(string(text), ") ")
		if !strings.HasPrefix(state, "T") && !strings.HasPrefix(state, "Z") {
			return false
		}
	}
	return len(stats) > 0
}

// scatter writes some dirty pages of some files, as a kernel may at any time, so
// that later bytes can be on the disk and earlier ones not.
func (b *box) scatter(t *testing.T) {
	const writeAndWait = 2 | 4 // SYNC_FILE_RANGE_WRITE and _WAIT_AFTER
	names, _ := filepath.Glob(filepath.Join(b.data(), "topics/*/*/*"))
	for _, name := range names {
		if b.rnd.IntN(3) > 0 {
			continue
		}
		f, err := os.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		st, err := f.Stat()
		if err == nil && st.Mode().IsRegular() && st.Size() > 4096 {
			from := b.rnd.Int64N(st.Size()) &^ 4095
			err = syscall.SyncFileRange(int(f.Fd()), from, 4096*(1+b.rnd.Int64N(32)), writeAndWait)
		}
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		f.Close()
	}
}
