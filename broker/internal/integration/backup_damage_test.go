package integration

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// damage flips a bit in the header or the records of the batch at an offset, in the files of dir.
func (r *backupRig) damage(fs *vfs.MemFS, dir string, offset wire.Offset, header bool) {
	r.t.Helper()
	topic := r.Broker(1).Image().Topic("t").ID
	for _, name := range files(fs, dir) {
		if strings.Contains(name, "journal-") { // it has copies of the newest batches
			continue
		}
		content := readFile(fs, name)
		for at := range content {
			if !bytes.HasPrefix(content[at:], []byte(wire.Magic)) {
				continue
			}
			if b, err := wire.ParseHeader(content[at:]); err == nil && b.Topic() == topic && b.BaseOffset() == offset {
				if !header {
					at += len(b) - 10
				}
				r.ok(fs.FlipBit(name, int64(at+9), 0))
				return
			}
		}
	}
	r.t.Fatalf("%s has no batch at offset %d", dir, offset)
}

// play writes one offset of "t" per word: "." is a plain record, "a" a record in a transaction
// of the producer a, "a+" its commit and "a-" its abort. A record's key is its offset.
func (r *backupRig) play(script string) {
	producers, open := map[string]*client.TxnProducer{}, map[string]bool{}
	for offset, word := range strings.Fields(script) {
		name := word[:1]
		if name == "." {
			must(r.p.Produce(r.ctx, keyed("t", offset)))
			continue
		}
		if producers[name] == nil {
			producers[name] = must(r.c.NewTxnProducer(r.ctx, name, client.TxnOptions{}))
		}
		tx := producers[name]
		if !open[name] {
			r.ok(tx.Begin())
		}
		switch open[name] = word == name; word[1:] {
		case "+":
			r.ok(tx.Commit(r.ctx))
		case "-":
			r.ok(tx.Abort(r.ctx))
		default:
			must(tx.Produce(r.ctx, keyed("t", offset)))
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func (r *backupRig) wantHoles(job client.BackupJob, want string) {
	r.t.Helper()
	var got []string
	for _, h := range must(r.Holes(r.ctx, job)) {
		got = append(got, fmt.Sprintf("%d-%d", h.From, h.To-1))
	}
	if strings.Join(got, " ") != want || job.Holes != len(got) {
		r.t.Errorf("%s: got the holes %v of %d, want %s", job.Action, got, job.Holes, want)
	}
}

// salvage restores "t" as "u", and checks the holes and the offsets that read_committed sees.
func (r *backupRig) salvage(holes, want string) {
	r.t.Helper()
	o := client.BackupRestoreOptions{Topics: map[string]string{"t": "u"}, SkipDamaged: true}
	r.wantHoles(r.wait(r.Restore(r.ctx, r.url, o)), holes)
	x := must(r.c.NewConsumer(client.ConsumerOptions{ReadCommitted: true}))
	defer x.Close()
	var got []string
	for err := x.AssignTopic(r.ctx, "u", client.Range{From: client.Start(), To: client.End()}); err != client.ErrEnd; {
		r.ok(err)
		var records []client.Message
		records, err = x.Poll(r.ctx)
		for _, m := range records {
			if got = append(got, string(m.Key)); string(m.Key) != fmt.Sprint(m.Offset) {
				r.t.Errorf("the record of offset %s is at %d", m.Key, m.Offset)
			}
		}
	}
	if strings.Join(got, " ") != want {
		r.t.Errorf("got the offsets %v, want %s", got, want)
	}
}

func TestSkipDamagedKeepsOffsetsAndOutcomes(t *testing.T) {
	for _, c := range []struct {
		name, script string
		inLog        bool // else in the backup's object
		offset       wire.Offset
		header       bool
		holes, want  string
	}{
		{"first record of a log", ". . .", true, 0, false, "0-0", "1 2"},
		{"last header of a log", ". . .", true, 2, true, "2-2", "0 1"},
		{"abort marker of a log", "a b a- a a+ b+", true, 2, true, "2-2", "1 3"},
		{"commit marker of a log", "a b a+ a a- b-", true, 2, false, "2-2", "0"},
		{"open at the cut", "a . .", true, 1, false, "1-1 0-0", "2"},
		{"record of an object", "a b . a+ b-", false, 2, false, "2-2", "0"},
		{"header of an object", "a b . a+ b-", false, 2, true, "2-2", "0"},
		{"commit marker of an object", "a a+ .", false, 1, true, "1-1", "0 2"},
		{"abort marker of an object", "a a- a a+", false, 1, false, "1-1 0-0", "2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			withBackupRig(t, 1, func(r *backupRig) {
				r.topic("t")
				r.play(c.script)
				if c.inLog {
					r.damage(r.Disk(1), "data/topics", c.offset, c.header)
					r.wantHoles(r.wait(r.Create(r.ctx, r.url, client.BackupOptions{SkipDamaged: true})), c.holes[:3])
				} else {
					r.backUp()
					r.damage(r.store, "/backups/records", c.offset, c.header)
				}
				r.salvage(c.holes, c.want)
			})
		})
	}
}

func TestDamagedLogFailsABackupPromptly(t *testing.T) {
	withBackupRig(t, 3, func(r *backupRig) {
		r.topic("t")
		r.play(". . . . .")
		for n := 1; n <= 3; n++ {
			r.damage(r.Disk(n), ".", 0, false)
			r.damage(r.Disk(n), ".", wire.Offset(n), false) // the others still have it
		}
		began := time.Now()
		r.says(r.outcome(r.Create(r.ctx, r.url, client.BackupOptions{DryRun: true})), "--skip-damaged")
		r.wantHoles(r.jobs()[0], "0-0")
		r.wait(r.Create(r.ctx, r.url, client.BackupOptions{DryRun: true, SkipDamaged: true}))
		if left := append(files(r.store, "/backups/backups"), files(r.store, "/backups/records")...); left != nil {
			r.t.Errorf("the dry runs left %v", left)
		}
		r.says(r.outcome(r.Create(r.ctx, r.url, client.BackupOptions{})), "--skip-damaged")
		if took := time.Since(began); took > 10*time.Second {
			r.t.Errorf("the errors took %v", took)
		}
		r.wait(r.Create(r.ctx, r.url, client.BackupOptions{SkipDamaged: true}))
		if all := must(r.List(r.ctx, r.url)); !strings.Contains(all[0].Error, "holes") {
			r.t.Errorf("got the listing %+v, want a warning of holes", all)
		}
		r.says(r.outcome(r.Create(r.ctx, r.url, client.BackupOptions{})), "--skip-damaged") // it inherits no hole
		r.says(r.outcome(r.restoreAs("u")), "--skip-damaged")
		r.salvage("0-0", "1 2 3 4")
	})
}

func TestSkipDamagedTieredObject(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t", "tier=on", "local.retention.age=1s")
		r.play("a b a- a a+ b+")
		time.Sleep(time.Minute)
		r.damage(r.store, "/tier", 2, false)
		r.says(r.outcome(r.Create(r.ctx, r.url, client.BackupOptions{})), "--skip-damaged")
		r.wait(r.Create(r.ctx, r.url, client.BackupOptions{SkipDamaged: true}))
		r.salvage("2-2", "1 3")
	}, tierAt("file:///tier"))
}

func TestSkipDamagedRestoresACluster(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.fill(0, 12)
		offset := client.GroupOffset{Topic: "t"}
		r.ok(r.c.SetGroupOffsets(r.ctx, "g", offset))
		dir := "/backups/records/" + r.backUp().ID
		for _, name := range files(r.store, dir) { // the first object of each log, also the coordinator's
			if strings.Contains(name, "/"+strings.Repeat("0", 20)) {
				r.ok(r.store.Remove(name))
			}
		}
		other := newBackupRig(r.t, 3, r.store)
		r.says(other.outcome(other.restoreAll("")), "--skip-damaged")
		job := other.wait(other.Restore(r.ctx, r.url, client.BackupRestoreOptions{SkipDamaged: true, Replication: 3}))
		holes := must(other.Holes(r.ctx, job))
		if len(holes) != 2 || holes[0].Topic != "@groups" {
			r.t.Fatalf("got the holes %v, want one in @groups and one in t", holes)
		}
		time.Sleep(5 * time.Second) // for retention
		other.want("t", int(holes[1].To), 12)
		r.ok(other.c.SetGroupOffsets(r.ctx, "g", offset))
	})
}

func TestRestoreStopsIfTheDamageChanges(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.fill(0, 30)
		r.backUp()
		r.damage(r.store, "/backups/records", 0, false)
		o := client.BackupRestoreOptions{Topics: map[string]string{"t": "u"}, SkipDamaged: true, Rate: 64 << 10}
		job := must(r.Restore(r.ctx, r.url, o))
		r.Await("the hole is reported", func() bool { return r.jobs()[0].Holes == 1 })
		r.damage(r.store, "/backups/records", 29, false)
		r.says(r.outcome(job, nil), "has changed")
	})
}

func TestDryRunFindsWhatBlocksARestore(t *testing.T) {
	withBackupRig(t, 3, func(r *backupRig) {
		r.topic("t", "min.insync.replicas=3")
		r.fill(0, 50)
		for _, name := range []string{"a", "b"} {
			must(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: name, Partitions: 60, Replication: 1}))
		}
		r.backUp()
		try := func(target *backupRig, topics map[string]string) error {
			return target.outcome(target.Restore(r.ctx, r.url, client.BackupRestoreOptions{Topics: topics, DryRun: true}))
		}
		one := map[string]string{"t": "u"}
		r.ok(try(r, one))
		r.says(try(r, nil), "not empty")

		small := newBackupRig(r.t, 1, r.store, func(_ *broker.Config, env *broker.Env) { env.MaxFiles = 200 })
		r.ok(try(small, map[string]string{"a": ""}))
		r.says(try(small, nil), "limit")
		total, free, err := small.Disk(1).Space(".")
		r.ok(err)
		small.Disk(1).SetCapacity(total - free + 400_000)
		r.says(try(small, one), "disk-refuse")

		r.damage(r.store, "/backups/records", 1, false)
		r.damage(r.store, "/backups/records", 40, true)
		r.says(try(r, one), "--skip-damaged")
		r.wantHoles(r.jobs()[0], "1-1 40-40")
		r.Stop(3)
		time.Sleep(10 * time.Second)
		r.says(try(r, one), "running replicas")
		if r.Broker(1).Image().AnyTopic("u") != nil {
			r.t.Error("a dry run has created a topic")
		}
	})
}
