package checkpoint

import (
	"testing"

	"github.com/teralog/teralog/repl/internal/logtest"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
)

func (r *rig) commit() {
	r.Append(0)
	end, _ := r.Log.Flush()
	r.l.Flushed(0)
	r.l.HighWatermarkMoved(end)
}

func TestPointFollowsFlushesBetweenCheckpoints(t *testing.T) {
	for _, c := range []struct {
		name string
		then func(*rig)
		want string // the recovery point, high watermark and loss after a power cut
	}{
		{"flush", func(*rig) {}, "[4 4 0]"},
		{"older checkpoint saved later", func(r *rig) {
			r.l.Capture(r.Pass(0))
			r.commit()
			r.c.save()
		}, "[5 5 0]"},
		{"truncation", func(r *rig) {
			r.l.Invalidate()
			want(t, "truncate", r.Disk.Dir().TruncateLog(r.Log, 3), nil)
		}, "[3 3 0]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRig(t)
			r.commit()
			for range 4 {
				r.round()
			}
			r.c.logsBehind.Add(1000) // its turn is a minute away
			r.l.credit = 0
			r.commit()
			c.then(r)
			r.FS.ResetCounts()
			r.round()
			if c.name == "flush" {
				want(t, "fsyncs of files", r.FS.Count(vfs.OpSync), 1)
			}
			dir, err := storage.OpenDir(r.FS.Crash(vfs.CrashNone), "data", storage.DirOptions{Node: 1, Reserve: -1})
			want(t, "open directory", err, nil)
			l, err := dir.Open(r.Name.Topic, r.Name.ID, storage.Options{}, logtest.At(0))
			want(t, "open log", err, nil)
			got := l.Recovery()
			want(t, "recovery", []any{got.Point, got.Committed, got.Lost}, c.want)
		})
	}
}
