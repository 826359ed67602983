package integration

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

func TestOldRecordsSurviveTheirRestore(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t", "retention.age=5s")
		r.fill(0, 10)
		r.backUp()
		time.Sleep(10 * time.Second)
		kept := r.wait(r.restoreAs("u"))
		chosen := r.wait(r.Restore(r.ctx, r.url, client.BackupRestoreOptions{Topics: map[string]string{"t": "v"}, Settings: []wire.Setting{{Key: "retention.ms", Value: "6000"}}}))
		time.Sleep(15 * time.Second)
		r.want("u", 0, 10)
		if r.count("v") == 10 || !strings.Contains(kept.Warning, "raised by 1h") || !strings.Contains(chosen.Warning, "expire at once") {
			r.t.Fatalf("%d records; %q; %q", r.count("v"), kept.Warning, chosen.Warning)
		}
	})
}

func TestSealedTopicStaysSealed(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t", "mirror.role=sealed")
		r.backUp()
		if r.wait(r.restoreAs("u")); r.Broker(1).Image().Topic("u").Config.Mirror != coord.MirrorSealed {
			r.t.Fatal("clients may write")
		}
	})
}

// cancelWholeRestore damages a new backup of r, and gives up its restore into other.
func (r *backupRig) cancelWholeRestore(other *backupRig) {
	chunks := files(r.store, fmt.Sprintf("/backups/records/%s/%d-0", r.backUp().ID, r.Broker(1).Image().Topic("t").ID))
	r.flip(chunks[len(chunks)-1])
	job := must(other.restoreAll(""))
	r.says(other.outcome(job, nil), "blocked")
	r.ok(other.Cancel(r.ctx, job))
	r.says(other.outcome(job, nil), "cancelled")
}

func TestCancelledRestoreMakesWayForAnother(t *testing.T) {
	testenv.Long(t)
	for _, nodes := range []int{1, 3} {
		withBackupRig(t, 1, func(r *backupRig) {
			transact := func(r *backupRig, key int) {
				tx := must(r.c.NewTxnProducer(r.ctx, "tx", client.TxnOptions{}))
				r.ok(tx.Transact(r.ctx, func() error { _, err := tx.Schedule(r.ctx, keyed("t", key), time.Now()); return err }))
				r.Await("the delivery", func() bool { return r.count("t") == key+1 })
			}
			r.topic("t")
			transact(r, 0)
			good, other := r.backUp(), newBackupRig(r.t, nodes, r.store)
			r.fill(1, 20)
			r.ok(r.c.SetQuota(r.ctx, wire.Quota{Scope: wire.QuotaTopic, Name: "t", Bytes: 1 << 20}))
			r.cancelWholeRestore(other)
			other.wait(other.restoreAll(good.ID))
			for n := range nodes {
				other.CutPower(n + 1)
			}
			other.Restart()
			transact(other, 1)
			other.want("t", 0, 2)
			for item := range other.Broker(1).Image().Items("quotas", "") {
				r.t.Errorf("the cancelled restore has left the quota %q", item.Key)
			}

			unused := newBackupRig(r.t, nodes, r.store)
			r.fill(20, 21)
			r.cancelWholeRestore(unused)
			unused.topic("t")
			transact(unused, 0)
		})
	}
}

// The topic gets the same id again, while the objects of the first one are still being deleted.
func TestSecondRestoreOfATieredTopic(t *testing.T) {
	for _, first := range []string{"cancelled", "deleted"} {
		t.Run(first, func(t *testing.T) {
			withBackupRig(t, 1, func(r *backupRig) {
				id := r.topic("t", "tier=on", "local.retention.bytes=1")
				r.fill(0, 20)
				good, other := r.backUp(), newBackupRig(r.t, 1, r.store, tierAt("file:///new"))
				if first == "cancelled" {
					r.fill(20, 30)
					r.cancelWholeRestore(other)
				} else {
					other.wait(other.restoreAll(""))
					other.fill(20, 30)
					time.Sleep(3 * time.Second)
					r.ok(other.c.DeleteTopic(r.ctx, id))
				}
				other.wait(other.restoreAll(good.ID))
				time.Sleep(5 * time.Second)
				other.connect(client.Options{})
				other.want("t", 0, 20)
				if got := must(other.c.DescribeTier(r.ctx, "t"))[0]; got.Bytes == 0 {
					r.t.Errorf("the store has %+v, want uploads", got)
				}
				r.ok(other.c.DeleteTopic(r.ctx, id))
				other.Await("the store is empty", func() bool { return files(r.store, "/new") == nil })
			}, tierAt("file:///tier"))
		})
	}
}

func TestRestoreWaitsForNoLostBroker(t *testing.T) {
	two := []wire.Setting{{Key: "min.insync.replicas", Value: "2"}}
	for name, wantReplicas := range map[string]int{"built-in": 3, "cluster default": 1, "topic setting": 1} {
		t.Run(name, func(t *testing.T) {
			withBackupRig(t, 3, func(r *backupRig) {
				switch name {
				case "cluster default":
					r.ok(r.c.Operator().AlterTopicDefaults(r.ctx, client.TopicChange{Set: two}))
					r.topic("t")
				case "topic setting":
					r.topic("t", "min.insync.replicas=3")
				default:
					r.topic("t")
				}
				r.fill(0, 5)
				r.backUp()
				r.Kill(3)
				r.recoverOnLast()
				job := must(r.restoreAs("u"))
				r.Await("the restore ends", func() bool { return r.jobs()[0].State == "done" })
				r.want("u", 0, 5)
				got, warning := r.Broker(3).Image().Topic("u").Replication(), r.wait(job, nil).Warning
				if got != wantReplicas || strings.Contains(warning, "fewer replicas") != (got < 3) {
					r.t.Errorf("got %d replicas and the warning %q, want %d", got, warning, wantReplicas)
				}
			})
		})
	}
}

func TestRestoreKeepsMinInSyncReplicas(t *testing.T) {
	withBackupRig(t, 3, func(r *backupRig) {
		const key = "min.insync.replicas"
		r.ok(r.c.Operator().AlterTopicDefaults(r.ctx, client.TopicChange{Set: []wire.Setting{{Key: key, Value: "3"}}}))
		r.topic("one", key+"=1")
		r.topic("two", key+"=2")
		r.topic("inherited")
		r.backUp()
		r.ok(r.c.Operator().AlterTopicDefaults(r.ctx, client.TopicChange{Unset: []string{key}}))
		names := map[string]string{"one": "t1", "two": "t2", "inherited": "t3"}
		r.wait(r.Restore(r.ctx, r.url, client.BackupRestoreOptions{Topics: names}))
		time.Sleep(time.Second)
		for want := int64(1); want <= 3; want++ {
			if got := r.Broker(1).Image().Topic(fmt.Sprint("t", want)).Config.MinISR; got != want {
				r.t.Errorf("got %s=%d, want %d", key, got, want)
			}
		}
	})
}

func TestGroupRetentionCountsFromTheRestore(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.ok(r.c.SetGroupOffsets(r.ctx, "g", client.GroupOffset{Topic: "t"}))
		r.backUp()
		r.Kill(1)
		time.Sleep(3 * time.Minute)
		other := newBackupRig(r.t, 1, r.store, func(c *broker.Config, _ *broker.Env) { c.GroupRetention = 2 * time.Minute })
		other.wait(other.restoreAll(""))
		for _, want := range []int{1, 0} {
			time.Sleep(100 * time.Second)
			if got := must(other.c.ListGroups(r.ctx)); len(got) != want {
				r.t.Fatalf("got the groups %v, want %d", got, want)
			}
		}
	})
}

// join keeps a member in the group "g" until the test ends.
func (r *backupRig) join() {
	x := must(r.c.NewGroupConsumer(client.GroupOptions{Group: "g", Topics: []string{"t"}, SessionTimeout: time.Minute}))
	ctx, cancel := context.WithTimeout(r.ctx, 5*time.Second)
	defer cancel()
	x.Poll(ctx) // the topic is empty
}

func TestRestoredGroupsHaveNoMembers(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		wantMembers := func(r *backupRig, want int) {
			r.t.Helper()
			if got := must(r.c.DescribeGroup(r.ctx, "g")).Members; len(got) != want {
				r.t.Fatalf("got the members %v, want %d", got, want)
			}
		}
		r.topic("t")
		r.join()
		wantMembers(r, 1)
		r.backUp()
		time.Sleep(time.Second)
		other := newBackupRig(r.t, 1, r.store)
		other.wait(other.restoreAll(""))
		wantMembers(other, 0)
		other.join()
		other.Kill(1)
		other.Restart(1)
		wantMembers(other, 1)
	})
}

func TestRestoreReplacesTheCoordinatorsOfAnEmptyCluster(t *testing.T) {
	testenv.Long(t)
	withBackupRig(t, 1, func(r *backupRig) {
		use := func(r *backupRig, offset wire.Offset) {
			at := client.GroupOffset{Topic: "t", Offset: offset}
			r.ok(r.c.SetGroupOffsets(r.ctx, "g", at))
			tx := must(r.c.NewTxnProducer(r.ctx, "tx", client.TxnOptions{}))
			r.ok(tx.Begin())
			must(tx.Schedule(r.ctx, keyed("t", int(offset)+1), time.Now().Add(2*time.Second)))
			r.ok(tx.Commit(r.ctx))
		}
		id := r.topic("t")
		r.fill(0, 2)
		use(r, 1)
		r.backUp()
		r.Kill(1)
		other := newBackupRig(r.t, 3, r.store)
		go func() { // a client that keeps asking for its coordinator
			for r.ctx.Err() == nil {
				req := &wire.FindCoordinatorRequest{Kind: wire.GroupCoordinator, Create: true}
				other.Call(1, req, new(wire.FindCoordinatorResponse))
				select {
				case <-r.ctx.Done():
				case <-time.After(20 * time.Millisecond):
				}
			}
		}()
		other.Await("it has one", func() bool { return other.Broker(1).Image().TopicByID(coord.GroupsTopic) != nil })
		for range 2 {
			other.wait(other.restoreAll(""))
			time.Sleep(3 * time.Second)
			other.connect(client.Options{})
			other.want("t", 0, 3)
			if got := must(other.c.GroupOffsets(r.ctx, "g", "t")); len(got) != 1 || got[0].Offset != 1 {
				r.t.Fatalf("got the offsets %v, want 1", got)
			}
			use(other, 2)
			r.ok(other.c.DeleteTopic(r.ctx, id))
		}
	})
}

func TestSettingsComeBackExactly(t *testing.T) {
	withBackupRig(t, 3, func(r *backupRig) {
		r.topic("unset")
		r.topic("explicit", "min.insync.replicas=2")
		r.topic("kafka", "kafka.min.insync.replicas=2")
		defaults := client.TopicSpec{Name: "defaults", Replication: 1}
		for _, s := range coord.TopicSettings() {
			if !slices.Contains([]string{"pool", "leader.rack", "tier", "mirror.role"}, s.Key) {
				defaults.Settings = append(defaults.Settings, wire.Setting{Key: s.Key, Value: s.Default})
			}
		}
		must(r.c.CreateTopic(r.ctx, defaults))
		r.ok(r.c.SetGroupOffsets(r.ctx, "g", client.GroupOffset{Topic: "unset"}))
		r.backUp()
		other := newBackupRig(r.t, 3, r.store)
		other.wait(other.restoreAll(""))
		time.Sleep(time.Second)
		for want := range r.Broker(1).Image().AllTopics() {
			got := other.Broker(1).Image().TopicByID(want.ID)
			if got.Config != want.Config || !slices.Equal(got.Overrides(), want.Overrides()) {
				r.t.Errorf("%s: got %v, want %v", want.Name, got.Overrides(), want.Overrides())
			}
		}
		o := client.BackupRestoreOptions{Topics: map[string]string{"explicit": "single"}, Replication: 1}
		if got := r.wait(r.Restore(r.ctx, r.url, o)).Warning; !strings.Contains(got, "min.insync.replicas: single") {
			r.t.Errorf("got the warning %q, want one of the lost setting", got)
		}
	})
}

func TestRestoreKeepsStoredBytesAndOwners(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t", "owner=user:ann")
		r.fill(0, 5)
		r.ok(r.c.SetQuota(r.ctx, wire.Quota{Scope: wire.QuotaTenant, Name: "default", StoredBytes: 1}))
		other := newBackupRig(r.t, 1, r.store)
		other.wait(other.restoreAll(r.backUp().ID))
		got := must(other.c.Operator().Traffic(r.ctx, client.TrafficOptions{Match: "default"})).Tenants
		if len(got) != 1 || got[0].LimitBytes != 1 || got[0].StoredBytes == 0 {
			r.t.Errorf("got %+v, want a tenant above its quota of 1", got)
		}
	})
}

func TestRestoreKeepsRoles(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.ok(r.c.CreateUser(r.ctx, wire.User{Name: "ann", Roles: "team"}, ""))
		r.ok(r.c.CreateACLs(r.ctx, wire.ACL{Principal: "role:team", Type: wire.ResourceTopic, Name: "t", Op: wire.OpRead}))
		other := newBackupRig(r.t, 1, r.store)
		other.wait(other.restoreAll(r.backUp().ID))
		check := wire.CheckACLRequest{Principal: "ann", Type: wire.ResourceTopic, Name: "t", Op: wire.OpRead}
		if got := must(other.c.CheckACL(r.ctx, check)); !got.Allowed {
			r.t.Errorf("got %+v, want the role's right", got)
		}
	})
}
