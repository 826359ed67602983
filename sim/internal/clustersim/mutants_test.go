//go:build mutants

package clustersim

import (
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/sim/testenv"
)

// mutants are deliberate bugs, each behind mem.Mutant in the product, by the workload that finds them.
var mutants = map[string][]string{
	"records": {
		"HW over the wrong set",
		"ack before the ISR has the batch",
		"truncate to HW",
		"follower serves uncommitted records",
		"untrusted replica elected",
		"stale copy elected",
		"unfenced ISR change",
		"producer state lost on a follower",
		"own clock trusted",
		"edit waits for the whole journal",
	},
	"operator": {
		"handover without a drain",
	},
	"compaction": {
		"tombstone dropped early",
	},
	"tiering": {
		"local delete before commit",
		"upload by a deposed leader",
	},
	"groups": {
		"stale commit accepted",
		"commit acknowledged before replication",
		"two owners",
	},
	"kafka groups": {
		"two owners in a consumer group",
		"two owners in a classic group",
		"owners forgotten at a change of protocol",
	},
	"bank": {
		"abort not indexed",
		"stable offset ignores open transactions",
		"retried marker aborts",
		"old instance not fenced",
		"delayed end reaches the next transaction",
		"stale marker accepted",
		"transaction decided before its flush",
	},
	"delays": {
		"release acknowledged before its flush",
		"delayed record released early",
		"release intent dropped at failover",
		"aborted cancellation applied",
		"release overtakes a transaction's cancellation",
		"release repeated under a new epoch",
	},
	"mirroring": {
		"mirror promoted before it has drained",
	},
	"delay topics": {
		"delay topic taken without a claim",
		"delay topic position not stored",
	},
	"outbox": {
		"aborted record taken for an original",
		"open record taken for an original",
	},
	"rewinds": {
		"group offset stays beyond a loss",
	},
}

// standaloneMutants break durability, which replicas would hide.
var standaloneMutants = []string{
	"ack before fsync",
	"commit decided without a flush",
	"commit after a lost batch",
	"no directory fsync on roll",
	"no fsync after a recovery cut",
	"journal round not synced",
	"journal retired before its segments",
	"fsync retried",
	"clock step ages records",
	"clean marker removed after load",
	"unknown producer accepted",
	"duplicate answered before its original is durable",
	"stray directory deleted",
	"time index entry one batch late",
}

var backupMutants = []string{
	"backup skips the cut",
	"backup does not wait for markers",
	"lapsed hold accepted",
	"release during a backup's cut",
	"delays cut with the groups",
}

func TestBackupMutants(t *testing.T)     { findMutants(t, backupMutants, runBackups) }
func TestStandaloneMutants(t *testing.T) { findMutants(t, standaloneMutants, RunOne) }

// TestMutants uses the ordinary seeds, but spends no time on those that lack a bug's workload.
func TestMutants(t *testing.T) {
	kinds := workloads()
	for _, name := range slices.Sorted(maps.Keys(mutants)) {
		kind := kinds[slices.IndexFunc(kinds, func(k workloadKind) bool { return k.name == name })]
		findMutants(t, mutants[name], func(seed uint64, trace io.Writer) world.Report {
			if !kind.chosen(world.New(seed, nil)) {
				return world.Report{}
			}
			return Run(seed, trace)
		})
	}
}

// findMutants runs seeds with each bug until one fails that passes without it.
func findMutants(t *testing.T, mutants []string, run func(uint64, io.Writer) world.Report) {
	defer mem.Plant("")
	for _, name := range mutants {
		t.Run(name, func(t *testing.T) {
			for seed := range testenv.MutantSeeds(t) {
				mem.Plant(name)
				found := run(seed, nil).Err()
				if mem.Plant(""); found == nil {
					continue
				}
				if err := run(seed, nil).Err(); err != nil {
					t.Fatalf("without the bug: %v", err)
				}
				t.Log(found)
				return
			}
			t.Error("no seed finds it")
		})
	}
}

func TestBacklogMutants(t *testing.T) {
	mutants := []string{"retention ignores a group without an offset", "backlog of other leaders ignored", "backlog refuses a duplicate"}
	findMutants(t, mutants, runBacklogs)
}

func TestAuditMutants(t *testing.T) {
	findMutants(t, []string{"write acknowledged before its audit event", "audit notice trusted before it is durable", "audit notice covers any offset",
		"audit notice left out of the next batch", "audit notice dropped at recovery", "audit.flush=sync treated as ahead"}, runAudits)
}

// TestShareMutants wants each bug found by the check of the promise that it breaks.
func TestShareMutants(t *testing.T) {
	for _, m := range []struct{ name, finding string }{
		{"share state confirmed before replication", "was delivered after it was finished"},
		{"share save confirms those behind it", "has two holders"},
		{"share record skipped at load", "has lost"},
		{"share lock dropped at load", "has two holders"},
		{"share key order ignored at load", "is out of order"},
		{"parked record skipped", "has lost"},
		{"filter ignored for a parked key", "its filter rules out"},
		{"dead letter committed without its state", "has the dead letters"},
		{"share back-off dropped at load", "cut short"},
		{"key does not wait behind its dead letter", "overtook a dead letter"},
		{"key goes on before its redriven letter", "overtook a redriven record"},
		{"waiting key dropped at load", "overtook a dead letter"},
		{"strict order ignores added partitions", "overtook a record in an older partition"},
		{"failing keys keep the window", "starves"},
		{"waiting keys fill the window", "starves"},
		{"member leaves a partition with locks", "lock of a living member"},
		{"accepted before its emitted records are stored", "before its emitted records are stored"},
		{"key goes on before its emitted records", "while the emitted records of"},
		{"lock not renewed for emitted records", "has lost its lock"},
		{"failed write counts an attempt", "counts an attempt"},
		{"emitted records of a key sent together", "was stored before"},
	} {
		findMutants(t, []string{m.name}, func(seed uint64, trace io.Writer) world.Report {
			r := runShares(seed, trace)
			if mem.Mutant(m.name) && !strings.Contains(r.Violation, m.finding) {
				return world.Report{}
			}
			return r
		})
	}
}

func TestHoldMutants(t *testing.T) {
	findMutants(t, []string{
		"retention ignores a hold", "a trim ignores a hold", "compaction ignores a hold", "a dated hold can be shortened",
		"a replaced leader deletes", "compaction by stale metadata",
	}, runHolds)
}

func TestErasureMutants(t *testing.T) {
	findMutants(t, []string{
		"erasure misses stored copies", "erasure misses delayed copies", "erasure discards other letters", "erasure leaves trimmed copies",
		"erasure leaves delivered delays", "erasure leaves a mirror's old cuts", "mirror confirms an erasure without applying it",
	}, runErasures)
}

func TestFailbackMutants(t *testing.T) {
	findMutants(t, []string{"failback voids an open transaction", "group offset stays beyond a fork"}, runFailback)
}

func TestKafkaMoveMutants(t *testing.T) {
	findMutants(t, []string{"aborted records of Kafka copied as committed", "gap in a copy of Kafka not reported", "Kafka source promoted while in use"}, runKafkaMove)
}

func TestOutageMutants(t *testing.T) {
	findMutants(t, []string{"failback trusts the promotion's fork", "drill keeps delayed records", "cut keeps a lost tail"}, runOutages)
}

func TestTakeoverMutants(t *testing.T) {
	findMutants(t, []string{
		"mirror's cut holds no commit", "cut ignores releases under way", "cut ignores delay topics",
		"cut chosen before it is copied", "commit after the cut is kept", "delivery after the cut is kept",
		"promotion keeps older offsets", "failback keeps delayed records", "cut misses writes after its survey",
	}, runTakeover)
}

func TestHeldTakeoverMutants(t *testing.T) {
	findMutants(t, []string{
		"ties between topics are ignored", "ties to offsets are ignored", "schedules tie no topic",
		"cut without an offline topic counts as whole",
	}, runHeldTakeover)
}

func TestDisasterMutants(t *testing.T) {
	findMutants(t, []string{"recovery reuses leader epochs", "old quorum ignores a recovery"}, runLostQuorum)
	findMutants(t, []string{"several brokers healed at once"}, runHealing)
}

func TestStaleRecoveryMutants(t *testing.T) {
	mutants := []string{"store not fenced", "recovery follows an abandoned store", "lost records not quarantined"}
	findMutants(t, mutants, runStaleRecovery)
}

func TestRackMutants(t *testing.T) {
	findMutants(t, []string{"commit on one rack", "eligibility ignores racks", "internal topics ignore racks"}, runSiteLoss)
	findMutants(t, []string{"racks lowered before the verdict"}, runHastyLowering)
	findMutants(t, []string{"leaders pick their own side"}, runCutWhileLowered)
	findMutants(t, []string{"side chosen afresh"}, runSiteCut)
	findMutants(t, []string{"voters stay in one rack", "replicas stay displaced"}, runRackReturn)
}

// runCutWhileLowered expects that no partition gives up a site before the controller has given up a broker.
func runCutWhileLowered(seed uint64, trace io.Writer) world.Report {
	return newCluster(seed, trace).playRacks("aabbw", rackScript{"cut while lowered", true, func(r rackRun) {
		r.setMinRacks(1)
		r.cut(r.site('a'), r.site('b'))
		r.settle(maxStall, func() string {
			for _, b := range r.image.Brokers() {
				if b.Fenced || !r.image.Demotion(b.Node).IsZero() {
					return ""
				}
			}
			if racks := r.image.SoleRacks(); len(racks) > 0 {
				r.Violate("the racks %v commit alone before the verdict", racks)
			}
			return "the controller has not chosen a side"
		})
		r.expectService()
	}}, false)
}
