package storage

// These tests fail each disk call of each operation in turn; see failEachCall.

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"path"
	"syscall"
	"testing"

	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

const (
	// A look-up repeats its first read.
	readOptional = `^read .*\.log$`
	// Producer state is rebuilt from the batches, and these truncations only free preallocated space.
	recoveryOptional = `^(open|size|read) .*(producers|txnindex)$|^truncate .*\.log$|` + readOptional
	// An edit also looks for files that it can do without.
	editOptional = `^stat|` + recoveryOptional
)

func fileAt(base wire.Offset, suffix string) string { return path.Base(segmentName("", base, suffix)) }

// startDir is openDir, but also fails if the partition cannot be opened.
func (r *diskRig) startDir() error {
	if err := r.openDir(); err != nil {
		return err
	}
	return r.dir.Partitions()[0].Err
}

func (r *diskRig) compact() error {
	c := r.log.PlanCompaction(CompactOptions{Stable: r.log.View().End()}, at(1))
	defer c.Close()
	for {
		if _, err := c.Step(1 << 20); err != nil {
			return err
		}
		if done, err := c.Apply(at(1)); done || err != nil {
			return err
		}
	}
}

// repair replaces the second segment by what fill writes.
func (r *diskRig) repair(fill func(*Repair) error) error {
	w, err := r.log.View().Repair(5)
	if err != nil {
		return err
	}
	defer w.Close()
	if err := fill(w); err != nil {
		return err
	}
	if err := inOrder(w.Finish, func() error { return w.Prepare(r.log, 2) }); err != nil {
		return err
	}
	return r.log.Swap(w.Rewrite)
}

func (r *diskRig) salvage() error {
	return r.repair(func(w *Repair) error { return errorOf(w.Salvage(nil)) })
}

func TestDiskErrorsInStart(t *testing.T) {
	failEachCall(t, diskCase{
		name:    "format",
		prepare: func(r *diskRig) { r.fs = vfs.NewMemFS(1) },
		run:     func(r *diskRig) error { return errorOf(r.openDirAt("/new/data")) },
	}, diskCase{
		name: "after a clean stop",
		prepare: func(r *diskRig) {
			r.must(inOrder(r.dir.SaveInventory, r.stop))
			r.must(r.fs.Mkdir("/data/internal/empty"))
			putFile(r.t, r.fs, "/data/left.tmp", nil)
			putFile(r.t, r.fs, rigFolder+"/left.tmp", nil)
		},
		run:      (*diskRig).startDir,
		unsynced: `empty`,
	}, diskCase{
		name: "end of recovery",
		prepare: func(r *diskRig) {
			r.fs = r.fs.Crash(vfs.CrashNone)
			r.must(r.start())
		},
		run: func(r *diskRig) error { return r.dir.Recovered() },
	}, diskCase{
		name: "on a full disk",
		prepare: func(r *diskRig) {
			r.fs = r.fs.Crash(vfs.CrashNone)
			r.must(r.start())
			r.must(r.fs.Remove("/data/reserve"))
			r.fs.Fail("open:running.tmp", 0, syscall.ENOSPC)
		},
		run:      func(r *diskRig) error { return r.dir.Recovered() },
		optional: `reserve|^remove .*tmp`,
	})
}

func TestDiskErrorsInJournalReplay(t *testing.T) {
	failEachCall(t, diskCase{
		name: "intact",
		prepare: func(r *diskRig) {
			r.journalRecord()
			r.fs = r.fs.Crash(vfs.CrashNone)
		},
		run: (*diskRig).startDir,
	}, diskCase{
		name: "damaged",
		prepare: func(r *diskRig) {
			r.journalRecord()
			r.fs = r.fs.Crash(vfs.CrashNone)
			r.must(r.fs.FlipBit("/data/journal-0", pageSize+100, 1))
		},
		run: (*diskRig).startDir,
	})
}

func TestDiskErrorsInStop(t *testing.T) {
	failEachCall(t, diskCase{
		name:     "with a journal",
		prepare:  (*diskRig).journalRecord,
		run:      (*diskRig).stop,
		optional: `^readdir`,
	}, diskCase{
		name:     "always synced",
		synced:   true,
		prepare:  func(r *diskRig) { r.must(r.append(10)) },
		run:      (*diskRig).stop,
		optional: `^readdir`,
	})
}

func TestDiskErrorsInRecovery(t *testing.T) {
	failEachCall(t, diskCase{
		name:     "clean",
		prepare:  func(r *diskRig) { r.must(inOrder(r.stop, r.openDir)) },
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	}, diskCase{
		name: "unflushed segments",
		prepare: func(r *diskRig) {
			r.log.NoteEpoch(3)
			r.must(r.append(3000, 3000, 3000))
			r.kill()
		},
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	}, diskCase{
		name: "trimmed and compacted",
		prepare: func(r *diskRig) {
			r.must(r.compact())
			r.must(r.log.Trim(10))
			r.must(r.savePoint())
			r.must(saveLogStart(r.fs, rigFolder, 4))
			r.kill()
			putFile(r.t, r.fs, rigFolder+"/left.tmp", nil)
		},
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	}, diskCase{
		name:     "leaving sync mode",
		prepare:  (*diskRig).kill,
		run:      func(r *diskRig) error { return errorOf(r.dir.OpenReplica("orders", orders3, r.options, false, at(1))) },
		optional: recoveryOptional,
	}, diskCase{
		name: "compacted beyond the end",
		prepare: func(r *diskRig) {
			r.must(r.log.saveCleaned(cleanedState{passes: []cleanedPass{{end: 20}}}))
			r.must(inOrder(r.stop, r.openDir))
		},
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	})
}

func TestDiskErrorsInRecoveryOfLostFiles(t *testing.T) {
	failEachCall(t, diskCase{
		name: "derived files",
		prepare: func(r *diskRig) {
			r.remove(epochsName, fileAt(4, offsetSuffix), fileAt(10, offsetSuffix), fileAt(2, txnIndexSuffix))
			putFile(r.t, r.fs, rigFolder+"/"+cleanedName, []byte("damaged"))
			r.kill()
		},
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	}, diskCase{
		name: "snapshot",
		prepare: func(r *diskRig) {
			r.remove(fileAt(12, snapshotSuffix))
			r.kill()
		},
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	}, diskCase{
		name: "newest segment",
		prepare: func(r *diskRig) {
			r.must(r.append(4000))
			r.must(r.flush())
			r.remove(fileAt(12, logSuffix))
			r.kill()
		},
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	}, diskCase{
		name: "newest segment and page cache",
		prepare: func(r *diskRig) {
			r.must(r.append(4000))
			r.must(r.flush())
			r.remove(fileAt(12, logSuffix))
			r.fs = r.fs.Crash(vfs.CrashNone)
			r.kill()
		},
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	}, diskCase{
		name: "bytes below the point",
		prepare: func(r *diskRig) {
			putFile(r.t, r.fs, segmentName(rigFolder, 10, logSuffix), nil)
			r.kill()
		},
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	})
}

func TestDiskErrorsInRecoveryOfTornTail(t *testing.T) {
	failEachCall(t, diskCase{
		name: "bad batch",
		prepare: func(r *diskRig) {
			r.must(r.append(4000, 4000))
			r.must(errorOf(r.log.checkpoint(true).Run()))
			r.damage(12, 200)
			r.kill()
		},
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	}, diskCase{
		name: "zeros after a power cut",
		prepare: func(r *diskRig) {
			r.must(inOrder(r.log.Roll, r.flush))
			putFile(r.t, r.fs, segmentName(rigFolder, 12, logSuffix), make([]byte, 1000))
			r.fs = r.fs.Crash(vfs.CrashNone)
			r.must(errorOf(openJournalDir(r.fs, "/data", "another boot")))
			r.kill()
		},
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	}, diskCase{
		name: "gap",
		prepare: func(r *diskRig) {
			r.must(r.append(4000, 4000))
			r.must(r.flush())
			r.remove(fileAt(12, logSuffix))
			r.kill()
		},
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	})
}

func TestDiskErrorsInRecoveryOfSyncedLog(t *testing.T) {
	failEachCall(t, diskCase{
		name:   "damage before a batch",
		synced: true,
		prepare: func(r *diskRig) {
			r.must(r.log.Roll())
			r.must(r.append(200, 200))
			r.must(r.flush())
			r.damage(12, 200)
			r.kill()
		},
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	}, diskCase{
		name:   "damage before a segment",
		synced: true,
		prepare: func(r *diskRig) {
			r.must(r.append(4000, 4000))
			r.must(r.flush())
			r.damage(12, 200)
			r.kill()
		},
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	}, diskCase{
		name:   "damage that only the next segment proves",
		synced: true,
		prepare: func(r *diskRig) {
			w := wire.NewBuilder(wire.BuilderOptions{Topic: orders3.Topic, Partition: orders3.Partition})
			r.must(errorOf(w.Add(1, nil, nil, []wire.Header{Unsynced(1)})))
			sameFlush, err := w.Build()
			r.must(err)
			defer sameFlush.Release()
			r.must(r.log.Roll())
			mustAppend(r.t, r.log, 1, maker{value: 200}.batch(r.t), sameFlush.B, maker{value: 4000}.batch(r.t))
			r.must(r.flush())
			r.damage(12, 200)
			r.kill()
		},
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	})
}

// The search for the next intact batch needs several reads.
func TestDiskErrorsBehindLargeDamage(t *testing.T) {
	large := maker{value: scanBytes}.batch(t)
	damage := func(r *diskRig) {
		r.log.SetOptions(Options{})
		r.must(r.dir.RestartLog(r.log, 4, nil))
		mustAppend(r.t, r.log, 1, maker{}.batch(r.t), large)
		r.must(inOrder(r.log.Roll, r.flush))
		r.damage(4, 20)
	}
	failEachCall(t, diskCase{
		name:   "recovery",
		synced: true,
		prepare: func(r *diskRig) {
			damage(r)
			r.kill()
		},
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	}, diskCase{
		name: "salvage",
		prepare: func(r *diskRig) {
			damage(r)
			r.must(r.savePoint())
		},
		run:      (*diskRig).salvage,
		optional: `^open .*\.log$`,
	})
}

func TestDiskErrorsInRecoveryOfInterruptedEdit(t *testing.T) {
	failEachCall(t, diskCase{
		name: "swap",
		prepare: func(r *diskRig) {
			r.fs.Fail("remove:.log", 1, syscall.EIO)
			requireError(r.t, r.compact(), ErrBroken)
			r.kill()
		},
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	}, diskCase{
		name: "restart",
		prepare: func(r *diskRig) {
			r.fs.Fail("remove:.log", 1, syscall.EIO)
			requireError(r.t, r.dir.RestartLog(r.log, 20, nil), ErrBroken)
			r.kill()
		},
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	})
}

// unlessRefused turns the expected shortage into a success.
func unlessRefused(err error) error {
	if Shortage(err) {
		return nil
	}
	return cmp.Or(err, errors.New("not refused"))
}

func TestDiskErrorsInAppend(t *testing.T) {
	failEachCall(t, diskCase{
		name:     "with rolls",
		run:      func(r *diskRig) error { return r.append(10, 10, 4000, 4000) },
		unsynced: `\.log$|index$`,
		optional: `^truncate`,
	}, diskCase{
		name:     "always synced",
		synced:   true,
		run:      func(r *diskRig) error { return r.append(10, 4000) },
		optional: `^truncate`,
		unsynced: `13\.log$|index$`,
	}, diskCase{
		name: "large batches",
		prepare: func(r *diskRig) {
			r.log.SetOptions(Options{})
			r.must(r.log.Roll())
		},
		run:      func(r *diskRig) error { return r.append(gatherBytes, gatherBytes) },
		unsynced: `\.log$|index$`,
	}, diskCase{
		name:     "replicated",
		run:      func(r *diskRig) error { return errorOf(r.log.AppendReplicated(stampedBatch(12, 2, 10, 0), 2)) },
		unsynced: `\.log$|index$`,
	}, diskCase{
		name:     "stamped",
		run:      func(r *diskRig) error { return errorOf(r.log.AppendStamped([]wire.Batch{stampedBatch(12, 2, 10, 0)})) },
		unsynced: `\.log$|index$`,
	}, diskCase{
		name:     "refused and undone",
		prepare:  func(r *diskRig) { r.fs.Fail("write:13.log", 1, vfs.ShortWrite{N: 500, Err: syscall.ENOSPC}) },
		run:      func(r *diskRig) error { return unlessRefused(r.append(10, 4000, 4000)) },
		optional: `^truncate`,
	}, diskCase{
		name:     "roll",
		run:      func(r *diskRig) error { return r.log.Roll() },
		unsynced: `\.log$|index$`,
		optional: `^truncate`,
	}, diskCase{
		name:     "idle roll",
		run:      func(r *diskRig) error { return errorOf(r.log.RollIdle(at(1 << 40))) },
		unsynced: `\.log$|index$`,
		optional: `^truncate`,
	}, diskCase{
		name:    "refused in the active segment",
		prepare: func(r *diskRig) { r.fs.Fail("write:.log", 1, vfs.ShortWrite{N: 500, Err: syscall.ENOSPC}) },
		run:     func(r *diskRig) error { return unlessRefused(r.append(10, 1000)) },
	}, diskCase{
		name: "into a preallocated file",
		prepare: func(r *diskRig) {
			putFile(r.t, r.fs, rigFolder+"/"+nextSegmentName, nil)
			r.log.next.state.Store(nextReady)
		},
		run:      func(r *diskRig) error { return cmp.Or(r.append(4000), r.flush()) },
		optional: `^truncate`,
		unsynced: `index$`,
	})
}

func TestDiskErrorsInFlush(t *testing.T) {
	failEachCall(t, diskCase{
		name:    "flush",
		prepare: func(r *diskRig) { r.must(r.append(10, 4000)) },
		run:     (*diskRig).flush,
	}, diskCase{
		name: "write-back",
		prepare: func(r *diskRig) {
			r.must(r.append(10, 4000))
			r.must(errorOf(r.log.WriteBack()))
			r.must(r.append(10))
		},
		run: func(r *diskRig) error { return errorOf(r.log.WriteBack()) },
	}, diskCase{
		name: "entering sync mode",
		prepare: func(r *diskRig) {
			r.must(r.log.MarkSync(false))
			r.must(r.append(10, 4000))
		},
		run: func(r *diskRig) error { return r.log.MarkSync(true) },
	}, diskCase{
		name:    "entering sync mode while closed",
		prepare: func(r *diskRig) { r.must(inOrder(r.stop, r.openDir)) },
		run:     func(r *diskRig) error { return r.dir.MarkSync(r.dir.Partitions()[0]) },
	}, diskCase{
		name: "checkpoint",
		prepare: func(r *diskRig) {
			r.log.NoteEpoch(3)
			r.must(r.append(10, 4000))
			mustAppend(r.t, r.log, 1, maker{producer: 8}.batch(r.t), stampedBatch(0, 0, 10, wire.FirstTxnProducer+1), wire.Marker{Producer: wire.FirstTxnProducer + 1, Number: 1}.Batch(orders3, 1))
		},
		run:      (*diskRig).savePoint,
		optional: `^readdir`,
	}, diskCase{
		name: "checkpoint without state files",
		prepare: func(r *diskRig) {
			r.must(r.append(4000))
			r.must(r.flush())
		},
		run: func(r *diskRig) error { return errorOf(r.log.checkpoint(false).Run()) },
	})
}

func TestDiskErrorsInJournal(t *testing.T) {
	failEachCall(t, diskCase{
		name: "create",
		prepare: func(r *diskRig) {
			r.must(r.append(10))
			r.must(r.commit())
		},
		run:      (*diskRig).maintain,
		optional: `^space`,
	}, diskCase{
		name: "round",
		prepare: func(r *diskRig) {
			r.journalRecord()
			r.must(r.append(10))
		},
		run: (*diskRig).commit,
	}, diskCase{
		name: "retire",
		prepare: func(r *diskRig) {
			r.journalRecord()
			r.must(r.append(10))
			r.must(r.commit())
		},
		run: (*diskRig).maintain,
	}, diskCase{
		name: "remove",
		prepare: func(r *diskRig) {
			r.journalRecord()
			r.dir.Journal().setState(journalStopped)
		},
		run: (*diskRig).maintain,
	}, diskCase{
		name: "erase while stopped",
		prepare: func(r *diskRig) {
			r.journalRecord()
			r.dir.Journal().setState(journalStopped)
		},
		run: func(r *diskRig) error { return r.dir.Journal().erase(orders3, allSegments) },
	}, diskCase{
		name: "erase on a full disk",
		prepare: func(r *diskRig) {
			r.journalRecord()
			r.fs.Fail("write:journal", 1, syscall.ENOSPC)
		},
		run: func(r *diskRig) error { return r.dir.Journal().erase(orders3, allSegments) },
	}, diskCase{
		name:    "fence",
		prepare: (*diskRig).journalRecord,
		run:     func(r *diskRig) error { return r.log.home.release(allSegments) },
	}, diskCase{
		name: "wipe",
		prepare: func(r *diskRig) {
			r.journalRecord()
			r.must(r.log.home.release(allSegments))
			r.dir.Journal().StartWipe()
		},
		run: (*diskRig).maintain,
	}, diskCase{
		name: "reopen a log",
		prepare: func(r *diskRig) {
			r.journalRecord()
			r.log.release()
		},
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	})
}

func TestDiskErrorsInJournalFences(t *testing.T) {
	release := func(r *diskRig) error { return r.log.home.release(allSegments) }
	belowFences := func(r *diskRig) {
		r.journalRecord()
		r.dir.level.Store(feature.JournalFences - 1)
	}
	failEachCall(t, diskCase{
		name:    "release below their level",
		prepare: belowFences,
		run:     release,
	}, diskCase{
		name:    "leave below their level",
		prepare: belowFences,
		run:     func(r *diskRig) error { return r.dir.Journal().leave(orders3) },
	}, diskCase{
		name: "release on a full disk",
		prepare: func(r *diskRig) {
			r.journalRecord()
			r.fs.Fail("open:"+fencePrefix, 0, syscall.ENOSPC)
		},
		run: release,
	}, diskCase{
		name: "create after a journaled log",
		prepare: func(r *diskRig) {
			r.journalRecord()
			r.must(r.dir.Delete(orders3))
			r.log = nil
		},
		run:      (*diskRig).create,
		optional: `^stat`,
	}, diskCase{
		name: "fence of another journal",
		prepare: func(r *diskRig) {
			r.must(r.log.home.setMarker(fenceName(math.MaxInt64), true))
			r.kill()
		},
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	})
}

func TestDiskErrorsInTruncation(t *testing.T) {
	failEachCall(t, diskCase{
		name:     "inside a segment",
		prepare:  (*diskRig).journalRecord,
		run:      func(r *diskRig) error { return r.dir.TruncateLog(r.log, 5) },
		optional: editOptional,
		unsynced: `index$`,
	}, diskCase{
		name:     "between segments",
		run:      func(r *diskRig) error { return r.dir.TruncateLog(r.log, 4) },
		optional: editOptional,
	})
}

func TestDiskErrorsInTruncationOfTrimmedLog(t *testing.T) {
	failEachCall(t, diskCase{
		name: "unsaved trim",
		prepare: func(r *diskRig) {
			mustAppend(r.t, r.log, 1, maker{producer: 7, seq: 1}.batch(r.t))
			r.must(r.log.Trim(8))
		},
		run:      func(r *diskRig) error { return r.dir.TruncateLog(r.log, 11) },
		optional: `^readdir|` + editOptional,
		unsynced: `index$`,
	}, diskCase{
		name: "start inside the batch",
		prepare: func(r *diskRig) {
			mustAppend(r.t, r.log, 1, maker{times: []int64{1, 2, 3}}.batch(r.t))
			r.must(r.log.Trim(13))
		},
		run:      func(r *diskRig) error { return r.dir.TruncateLog(r.log, 14) },
		optional: editOptional,
	})
}

func TestDiskErrorsInTruncationOfDamage(t *testing.T) {
	failEachCall(t, diskCase{
		name: "truncate",
		prepare: func(r *diskRig) {
			r.damage(7, 20)
			r.kill()
			r.must(r.openLog())
			factsOf(r.log) // finds the damage
		},
		run:      func(r *diskRig) error { return r.dir.TruncateLog(r.log, 8) },
		optional: `^readdir|` + editOptional,
	}, diskCase{
		name:     "skip",
		prepare:  func(r *diskRig) { r.must(inOrder(r.log.Roll, r.flush)) },
		run:      func(r *diskRig) error { return r.dir.SkipLog(r.log, 20, 3) },
		optional: `^readdir`,
	})
}

func TestDiskErrorsInTruncateAndReset(t *testing.T) {
	failEachCall(t, diskCase{
		name: "truncate",
		prepare: func(r *diskRig) {
			r.must(r.compact())
			r.journalRecord()
			r.must(r.dir.SavePoints([]Point{r.log.PointBelow(9)}))
		},
		run:      func(r *diskRig) error { return r.log.Truncate(9) },
		optional: recoveryOptional,
	}, diskCase{
		name: "reset",
		prepare: func(r *diskRig) {
			r.must(r.compact())
			r.journalRecord()
			r.must(r.dir.SavePoints([]Point{r.log.ResetPoint(20)}))
		},
		run: func(r *diskRig) error { return r.log.Reset(20) },
	})
}

func TestDiskErrorsInRestart(t *testing.T) {
	failEachCall(t, diskCase{
		name:     "restart",
		prepare:  (*diskRig).journalRecord,
		run:      func(r *diskRig) error { return r.dir.RestartLog(r.log, 20, r.log.ProducersBefore(20)) },
		optional: editOptional,
	})
}

func TestDiskErrorsInRewind(t *testing.T) {
	failEachCall(t, diskCase{
		name:     "to an offset",
		run:      func(r *diskRig) error { return r.dir.RewindLog(r.log, 11) },
		optional: editOptional,
		unsynced: `index$`,
	}, diskCase{
		name:     "below the start",
		prepare:  func(r *diskRig) { r.must(r.log.Trim(11)) },
		run:      func(r *diskRig) error { return r.dir.RewindLog(r.log, 5) },
		optional: editOptional,
	}, diskCase{
		name:     "quarantine the tail",
		run:      func(r *diskRig) error { return r.dir.QuarantineTail(r.log.View(), 5) },
		optional: `^space|^stat|` + readOptional,
	}, diskCase{
		name: "quarantine batches",
		run:  func(r *diskRig) error { return errorOf(r.dir.QuarantineBatches("lost", stampedBatch(0, 0, 10, 0))) },
	})
}

func TestDiskErrorsInTrim(t *testing.T) {
	failEachCall(t, diskCase{
		name: "reclaim",
		prepare: func(r *diskRig) {
			r.journalRecord()
			r.must(r.log.Roll())
			r.must(r.log.Trim(13))
			r.must(r.savePoint())
		},
		run:      func(r *diskRig) error { return errorOf(r.log.Reclaim()) },
		unsynced: `\.log$|index$`,
	}, diskCase{
		name: "purge",
		prepare: func(r *diskRig) {
			r.must(r.log.Trim(5))
			r.must(r.savePoint())
		},
		run: func(r *diskRig) error {
			p, err := r.log.PlanPurge(5)
			r.must(err)
			defer p.Close()
			if _, err := p.Step(1 << 20); err != nil {
				return err
			}
			return p.Apply()
		},
		optional: readOptional,
	})
}

func TestDiskErrorsInErasure(t *testing.T) {
	var records wire.ErasedRecords
	choose := func(offset wire.Offset) func(*diskRig) {
		return func(r *diskRig) {
			b, err := r.log.View().Scan(offset, offset+1).Next()
			r.must(err)
			r.must(b.Records(new(wire.Decoder), func(record *wire.Record) error {
				records = wire.ErasedRecords{b.Position(record)}
				return nil
			}))
		}
	}
	failEachCall(t, diskCase{
		name:    "search",
		prepare: choose(5),
		run: func(r *diskRig) error {
			_, found, err := r.log.View().FindErased(records, 1<<20)
			if err == nil && !found {
				return errors.New("the record was not found")
			}
			return err
		},
		optional: readOptional,
	}, diskCase{
		name:     "sealing",
		prepare:  choose(11),
		run:      func(r *diskRig) error { return errorOf(r.log.PlanErasure(records)) },
		unsynced: `.`, // until the next recovery point
	}, diskCase{
		name:    "rewrite",
		prepare: choose(5),
		run: func(r *diskRig) error {
			p, err := r.log.PlanErasure(records)
			r.must(err)
			defer p.Close()
			if _, err := p.Step(1 << 20); err != nil {
				return err
			}
			return p.Apply()
		},
		optional: readOptional,
	})
}

func TestDiskErrorsInCompaction(t *testing.T) {
	failEachCall(t, diskCase{
		name: "merging segments",
		prepare: func(r *diskRig) {
			r.journalRecord()
			r.must(inOrder(r.log.Roll, r.savePoint))
		},
		run:      (*diskRig).compact,
		optional: readOptional,
	}, diskCase{
		name: "copy of compacted batches",
		run: func(r *diskRig) error {
			if err := r.log.PrepareCopy(wire.EmptyBatch(orders3, 12, 14, 2, 1), 2); err != nil {
				return err
			}
			return r.log.SettleCopies()
		},
	})
}

func TestDiskErrorsInCompactionOfSingleSegments(t *testing.T) {
	failEachCall(t, diskCase{
		name: "compact",
		prepare: func(r *diskRig) {
			r.log.SetOptions(Options{SegmentBytes: 700, Compacted: true})
			r.must(r.log.Trim(7))
			r.must(r.savePoint())
		},
		run:      (*diskRig).compact,
		optional: readOptional,
	})
}

func TestDiskErrorsInRepair(t *testing.T) {
	failEachCall(t, diskCase{
		name:    "from a replica",
		prepare: func(r *diskRig) { r.damage(4, 350) },
		run: func(r *diskRig) error {
			return r.repair(func(w *Repair) error {
				missing := func() error {
					_, _, err := w.Missing()
					return err
				}
				supply := func() error { return w.Supply(wire.EmptyBatch(orders3, 5, w.missing.To, 2, 1)) }
				return inOrder(missing, supply, missing)
			})
		},
		optional: readOptional,
	}, diskCase{
		name:    "salvage",
		prepare: func(r *diskRig) { r.damage(4, 350) },
		run:     (*diskRig).salvage,
	}, diskCase{
		name:    "salvage after a bad header",
		prepare: func(r *diskRig) { r.damage(4, 20) },
		run:     (*diskRig).salvage,
	}, diskCase{
		name:     "replay",
		run:      func(r *diskRig) error { return inOrder(r.log.MarkReplay, r.log.Replay().Install) },
		optional: readOptional,
		unsynced: `producers$`,
	})
}

func TestDiskErrorsInRelocation(t *testing.T) {
	var target *Dir
	failEachCall(t, diskCase{
		name: "to another directory",
		prepare: func(r *diskRig) {
			r.must(r.log.Trim(7))
			r.must(r.savePoint())
			r.must(errorOf(r.log.Reclaim()))
			var err error
			target, err = r.openDirAt("/target")
			r.must(err)
			target.level.Store(feature.MinLevel)
			r.must(mkdirSynced(r.fs, "/target/"+movingName))
			r.log.SetHighWatermark(8)
		},
		run: func(r *diskRig) error {
			l := r.log
			r.log = nil
			move := &Relocation{from: r.dir, to: target, topic: "orders", id: orders3, buf: make([]byte, pageSize)}
			if _, _, err := move.Step(l.View(), 700); err != nil {
				return err
			}
			if err := writeSynced(r.fs, "/target/moving/outdated", vfs.Create, nil); err != nil {
				return err
			}
			end, err := l.Close()
			if err != nil {
				return err
			}
			return move.Finish(l, end, at(1))
		},
		optional: `^stat /target|^(open|size|read) /target/topics.*(producers|txnindex)$|^truncate /data`,
	})
}

func TestDiskErrorsInPartitionLife(t *testing.T) {
	failEachCall(t, diskCase{
		name: "create",
		prepare: func(r *diskRig) {
			r.must(r.dir.Delete(orders3))
			r.log = nil
		},
		run:      (*diskRig).create,
		optional: `^stat`,
	}, diskCase{
		name: "create over a leftover",
		prepare: func(r *diskRig) {
			r.must(r.dir.Delete(orders3))
			r.log = nil
			r.must(mkdirSynced(r.fs, rigFolder))
		},
		run:      func(r *diskRig) error { return errorOf(r.dir.Create("orders", orders3, r.options, at(1))) },
		optional: `^stat`,
	}, diskCase{
		name:    "delete",
		prepare: (*diskRig).journalRecord,
		run: func(r *diskRig) error {
			r.log = nil
			return r.dir.Delete(orders3)
		},
		unsynced: `orders$`,
	}, diskCase{
		name:    "orphan",
		prepare: (*diskRig).journalRecord,
		run: func(r *diskRig) error {
			r.log = nil
			err := r.dir.Orphan(rigFolder)
			if err == nil && r.dir.Known(orders3) {
				r.t.Error("the orphan is still known")
			}
			return err
		},
		optional: manifestName,
		unsynced: `orders$`,
	}, diskCase{
		name:    "quarantine",
		prepare: (*diskRig).journalRecord,
		run: func(r *diskRig) error {
			r.log = nil
			return r.dir.Quarantine(orders3)
		},
		unsynced: `orders$`,
	}, diskCase{
		name: "purge",
		prepare: func(r *diskRig) {
			r.must(r.dir.Delete(orders3))
			r.log = nil
			r.dir.Relieve()
		},
		run:      func(r *diskRig) error { return errorOf(r.dir.Purge()) },
		optional: `^(open|size|space|allocate|truncate) .*reserve`,
	}, diskCase{
		name: "holds",
		prepare: func(r *diskRig) {
			r.must(r.dir.Delete(orders3))
			r.log = nil
		},
		run: func(r *diskRig) error { return errorOf(r.dir.Holds(orders3.Topic)) },
	})
}

func TestDiskErrorsInStateFiles(t *testing.T) {
	failEachCall(t, diskCase{
		name: "epoch",
		run:  func(r *diskRig) error { return r.log.SetEpoch(3) },
	}, diskCase{
		name:     "trust",
		prepare:  func(r *diskRig) { r.must(r.log.home.setMarker(distrustName, true)) },
		run:      func(r *diskRig) error { return r.log.ClearDistrust() },
		optional: `^stat`,
	}, diskCase{
		name:     "backfill",
		run:      func(r *diskRig) error { return cmp.Or(r.log.MarkBackfill(true), r.log.MarkBackfill(false)) },
		unsynced: `backfill`,
	}, diskCase{
		name: "inventory",
		run:  func(r *diskRig) error { return r.dir.SaveInventory() },
	}, diskCase{
		name:     "inventory on a full disk",
		prepare:  func(r *diskRig) { r.fs.Fail("open:inventory", 1, syscall.ENOSPC) },
		run:      func(r *diskRig) error { return r.dir.SaveInventory() },
		optional: `^remove .*tmp`,
	}, diskCase{
		name: "origin",
		prepare: func(r *diskRig) {
			putFile(r.t, r.fs, "/data/"+restoredName, nil)
			r.kill()
		},
		run: func(r *diskRig) error { return r.dir.SaveOrigin() },
	}, diskCase{
		name:     "siblings",
		run:      func(r *diskRig) error { return r.dir.SetSiblings([]wire.UUID{{1}}) },
		optional: `^open .*siblings$`,
	}, diskCase{
		name: "scrub mark",
		run:  func(r *diskRig) error { return r.dir.SaveScrubMark(ScrubMark{Began: 1}) },
	}, diskCase{
		name:    "level",
		prepare: func(r *diskRig) { r.dir.level.Store(1) },
		run:     func(r *diskRig) error { return r.dir.RaiseLevel(feature.MinLevel) },
	}, diskCase{
		name: "new replica",
		run: func(r *diskRig) error {
			return errorOf(r.dir.CreateReplica("other", wire.PartitionID{Topic: 5000}, r.options, false, false, at(1)))
		},
		optional: `^stat`,
	}, diskCase{
		name:     "old replica",
		prepare:  (*diskRig).kill,
		run:      (*diskRig).openLog,
		optional: recoveryOptional,
	}, diskCase{
		name: "probe",
		run:  func(r *diskRig) error { return r.dir.Probe() },
	}, diskCase{
		name: "queries",
		run: func(r *diskRig) error {
			return cmp.Or(errorOf(Formatted(r.fs, "/data")), errorOf(Owner(r.fs, "/data")), errorOf(DirID(r.fs, "/data")),
				errorOf(r.dir.Siblings()), errorOf(r.dir.Reserved()), errorOf(r.log.View().UnlinkPending(4)))
		},
	}, diskCase{
		name: "internal topic",
		run: func(r *diskRig) error {
			return errorOf(r.dir.Create("@internal", wire.PartitionID{Topic: 2}, r.options, at(1)))
		},
		optional: `^stat`,
	})
}

// A read returns the disk's error or the right result, with and without index files.
func TestDiskErrorsInReads(t *testing.T) {
	for name, read := range map[string]func(v *View) []any{
		"find":     func(v *View) []any { return results(contents(v, 1, 9, 500)) },
		"scan":     func(v *View) []any { return results(v.Scan(5, 9).Next()) },
		"time":     func(v *View) []any { return results(v.From(5).FindTime(EventTime, 3000, 15, nil)) },
		"greatest": func(v *View) []any { return results(v.From(5).FindGreatest(14, nil)) },
		"backlog":  func(v *View) []any { return results(v.Backlog(1, 15, 20)) },
		"unread":   func(v *View) []any { return results(v.Unread(1, 9)) },
		"check": func(v *View) []any {
			found, err := v.Find(4, 7, 1<<20)
			if err != nil {
				return results(err)
			}
			defer found.Done()
			return results(found.Check())
		},
		"scrub":  func(v *View) []any { return results(v.Scrub(5, 1<<20)) },
		"intact": func(v *View) []any { return results(v.IntactBatch(5, 7)) },
	} {
		r := newDiskRig(t, false)
		mustAppend(t, r.log, 1, maker{times: []int64{2000, 3000, 4000}}.batch(t))
		r.must(r.stop())
		stopped := r.fs
		for _, indexed := range []bool{true, false} {
			var want string
			for n, total := 0, 0; n <= total; n++ { // at 0 no call fails
				r.fs = stopped.Clone()
				calls := 0
				r.must(r.start())
				r.fs.BeforeOp(func(op vfs.Op) error {
					calls++
					if calls == n || op.Kind == vfs.OpMap && !indexed {
						return syscall.EIO
					}
					return nil
				})
				got := read(r.log.View())
				err, _ := got[len(got)-1].(error)
				if n == 0 {
					r.must(err)
					want, total = fmt.Sprint(got), calls
				}
				if fmt.Sprint(got) != want && !errors.Is(err, syscall.EIO) {
					t.Errorf("%s, call %d fails: got %v, want %s", name, n, got, want)
				}
			}
		}
	}
}

func results(values ...any) []any { return values }
