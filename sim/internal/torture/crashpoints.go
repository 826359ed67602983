package torture

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/teralog/teralog/storage/vfs"
)

// A crashPoint is a kind of disk operation at which a broker's process is made to
// die: what op does to a file whose path fits.
type crashPoint struct {
	name    string
	op      string // create write truncate sync rename remove removeall mkdir syncdir
	path    *regexp.Regexp
	holding string // what a write must contain
	spread  int    // dies at the first to at most this one since the start
	way     way
}

// A way is how a broker gets to a place.
type way uint8

const (
	working    way = iota // by starting and working
	recovering            // by starting after one that died amid an append, so that there is a tail to cut
	resuming              // by starting after one that stopped in order
	stopping              // by being told to stop
)

func at(name, op, path, holding string, spread int) crashPoint {
	return crashPoint{name, op, regexp.MustCompile(path), holding, spread, working}
}

func by(w way, p crashPoint) crashPoint {
	p.way = w
	return p
}

// crashPoints are where a log is between two states. Each must be met in every long
// run.
var crashPoints = []crashPoint{
	at("append", "write", `/topics/.*\.log$`, "", 300),
	at("flush", "sync", `/topics/.*\.log$|/journal-\d$`, "", 40),
	at("segment fsync", "sync", `/topics/.*\.log$`, "", 8),
	at("roll: new segment", "create", `/topics/.*[1-9]\d*\.log$`, "", 4),
	at("roll: index sealed", "write", `/topics/.*\.index$`, "TLOFFIDX", 4),
	at("roll: time index sealed", "write", `/topics/.*\.timeindex$`, "TLTIMIDX", 4),
	at("folder fsync", "syncdir", `/topics/`, "", 12),
	at("recovery points written", "write", `/recovery-points\.tmp$`, "", 2),
	at("recovery points renamed", "rename", `/recovery-points$`, "", 2),
	at("epoch checkpoint renamed", "rename", `/leader-epoch-checkpoint$`, "", 2),
	at("producer snapshot written", "write", `\.producers\.tmp$`, "", 3),
	at("producer snapshot renamed", "rename", `\.producers$`, "", 3),
	at("retention: segment removed", "remove", `/topics/.*\.log$`, "", 3),
	at("retention: index removed", "remove", `/topics/.*\.index$`, "", 3),
	at("topic create: folder", "mkdir", `/topics/`, "", 4),
	at("topic create: first segment", "create", `/topics/.*/0+\.log$`, "", 3),
	at("topic create: manifest", "rename", `/partition-manifest$`, "", 3),
	at("topic delete: moved", "rename", `/deleted/`, "", 3),
	at("topic delete: unlinked", "removeall", `/deleted/`, "", 1),
	at("metadata append", "write", `/metadata/.*\.log$`, "", 8),
	at("metadata fsync", "sync", `/metadata/.*\.log$`, "", 8),
	at("metadata vote written", "write", `/metadata/vote$`, "", 1),
	at("metadata vote synced", "sync", `/metadata/vote$`, "", 1),
	at("metadata snapshot written", "write", `/metadata/.*\.snapshot\.tmp$`, "", 1),
	at("metadata snapshot renamed", "rename", `/metadata/.*\.snapshot$`, "", 1),
	at("start mark renamed", "rename", `/running$`, "", 1),
	by(recovering, at("recovery: tail kept", "write", `/quarantine/`, "", 1)),
	by(recovering, at("recovery: tail cut", "truncate", `/topics/.*\.log$`, "", 1)),
	by(recovering, at("recovery: fsync", "sync", `/topics/.*\.log$`, "", 6)),
	by(recovering, at("recovery: index replaced", "rename", `/topics/.*index$`, "", 6)),
	by(resuming, at("clean mark removed", "remove", `/clean$`, "", 1)),
	by(stopping, at("clean mark renamed", "rename", `/clean$`, "", 1)),
}

// The moments of an operation at which a process dies. What is no write has no
// middle and dies before.
var moments = []string{"before", "amid", "after"}

// A crashPlan is one operation of a process, and the process ends there.
type crashPlan struct {
	crashPoint crashPoint
	moment     string
	left       atomic.Int64 // such operations until then
}

// parseCrashPlan reads PLACE@NTH@MOMENT.
func parseCrashPlan(s string) (*crashPlan, error) {
	fields := strings.Split(s, "@")
	if len(fields) != 3 || !slices.Contains(moments, fields[2]) {
		return nil, fmt.Errorf("%q is not of the form PLACE@NTH@before|amid|after", s)
	}
	n := slices.IndexFunc(crashPoints, func(p crashPoint) bool { return p.name == fields[0] })
	nth, err := strconv.Atoi(fields[1])
	if n < 0 || err != nil || nth < 1 {
		return nil, fmt.Errorf("%q names no place, or no operation from 1", s)
	}
	d := &crashPlan{crashPoint: crashPoints[n], moment: fields[2]}
	d.left.Store(int64(nth))
	return d, nil
}

// due counts an operation and reports whether it is the one.
func (d *crashPlan) due(op, path string, b []byte) bool {
	p := &d.crashPoint
	return op == p.op && p.path.MatchString(path) && (p.holding == "" || strings.Contains(string(b), p.holding)) && d.left.Add(-1) == 0
}

// die ends this process as kill -9 does.
func die() {
	if self, err := os.FindProcess(os.Getpid()); err == nil {
		self.Kill()
	}
	select {}
}

// around does an operation, or dies before or after it.
func (d *crashPlan) around(op, path string, do func() error) error {
	due := d.due(op, path, nil)
	if due && d.moment != "after" {
		die()
	}
	err := do()
	if due {
		die()
	}
	return err
}

// A crashFS is the machine's disk, but for one operation, which is the end of
// the process.
type crashFS struct {
	vfs.FS
	crashPlan *crashPlan
}

func (d crashFS) Open(name string, mode vfs.Mode) (f vfs.File, err error) {
	open := func() error {
		f, err = d.FS.Open(name, mode)
		return err
	}
	if mode == vfs.Create || mode == vfs.CreateNew {
		d.crashPlan.around("create", name, open)
	} else {
		open()
	}
	if err != nil {
		return nil, err
	}
	return crashFile{f, d.crashPlan, name}, nil
}

func (d crashFS) Mkdir(name string) error {
	return d.crashPlan.around("mkdir", name, func() error { return d.FS.Mkdir(name) })
}

func (d crashFS) Rename(old, new string) error {
	return d.crashPlan.around("rename", new, func() error { return d.FS.Rename(old, new) })
}

func (d crashFS) Remove(name string) error {
	return d.crashPlan.around("remove", name, func() error { return d.FS.Remove(name) })
}

func (d crashFS) RemoveAll(name string) error {
	return d.crashPlan.around("removeall", name, func() error { return d.FS.RemoveAll(name) })
}

func (d crashFS) SyncDir(name string) error {
	return d.crashPlan.around("syncdir", name, func() error { return d.FS.SyncDir(name) })
}

type crashFile struct {
	vfs.File
	crashPlan *crashPlan
	name      string
}

// SysFd keeps sendfile at work.
func (f crashFile) SysFd() uintptr { return f.File.(interface{ SysFd() uintptr }).SysFd() }

func (f crashFile) Truncate(n int64) error {
	return f.crashPlan.around("truncate", f.name, func() error { return f.File.Truncate(n) })
}

func (f crashFile) Sync() error { return f.crashPlan.around("sync", f.name, f.File.Sync) }

func (f crashFile) WriteAt(p []byte, off int64) (int, error) {
	if !f.crashPlan.due("write", f.name, p) {
		return f.File.WriteAt(p, off)
	}
	switch f.crashPlan.moment {
	case "amid":
		f.File.WriteAt(p[:len(p)/2], off)
	case "after":
		f.File.WriteAt(p, off)
	}
	die()
	return 0, nil
}

func (f crashFile) WriteParts(parts [][]byte, off int64) (int, error) {
	if !f.crashPlan.due("write", f.name, parts[0]) {
		return f.File.WriteParts(parts, off)
	}
	switch f.crashPlan.moment {
	case "amid":
		f.File.WriteParts(parts[:(len(parts)+1)/2], off)
	case "after":
		f.File.WriteParts(parts, off)
	}
	die()
	return 0, nil
}
