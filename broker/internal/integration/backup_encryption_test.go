package integration

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// keyFiles holds the brokers' key files. A key is written as a letter, so "ba" is a file of two.
type keyFiles struct {
	mu     sync.Mutex
	byNode map[wire.NodeID]string
}

func keysOf(letters ...string) *keyFiles {
	k := &keyFiles{byNode: map[wire.NodeID]string{}}
	for i, file := range letters {
		k.byNode[wire.NodeID(i+1)] = file
	}
	return k
}

func keyText(letters string) (text []byte) {
	for _, letter := range []byte(letters) {
		text = append(base64.StdEncoding.AppendEncode(text, bytes.Repeat([]byte{letter}, 32)), '\n')
	}
	return text
}

func idOf(letter string) objstore.KeyID {
	keys := new(objstore.Keyring)
	keys.Load(keyText(letter))
	return keys.Current()
}

func (k *keyFiles) get(node wire.NodeID) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.byNode[node]
}

func (k *keyFiles) configure(c *broker.Config, env *broker.Env) {
	node := c.Node
	if c.StoreKeyFile = ""; k.get(node) != "" {
		c.StoreKeyFile = "keys"
	}
	env.ReadStoreKeys = func() ([]byte, error) { return keyText(k.get(node)), nil }
}

// set changes some brokers' files, and reloads or restarts them as need be.
func (k *keyFiles) set(r *backupRig, letters string, nodes ...int) {
	for _, n := range nodes {
		restart := k.get(wire.NodeID(n)) == "" || letters == ""
		k.mu.Lock()
		k.byNode[wire.NodeID(n)] = letters
		k.mu.Unlock()
		if restart {
			r.Stop(n)
			r.Restart(n)
		} else {
			r.ok(r.Broker(n).ReloadStoreKeys())
		}
	}
}

func tiering(c *broker.Config, env *broker.Env) {
	c.TierURL = "file:///tier"
	env.NewID = func() (id wire.UUID) { rand.Read(id[:]); return id }
}

func (r *backupRig) tieredTopic() {
	r.topic("t", "tier=on", "local.retention.bytes=1", "index.keys=on")
}

// upload writes records, and waits until all but the last few are only in the store.
func (r *backupRig) upload(from, to int) {
	r.fill(from, to)
	r.Await("the records are uploaded", func() bool { return r.uploaded() >= wire.Offset(to-3) })
	time.Sleep(5 * time.Second) // for the head, the local trim and the sweep
}

func (r *backupRig) uploaded() wire.Offset { return must(r.c.DescribeTier(r.ctx, "t"))[0].End }

func (r *backupRig) objects(dir, part string) []string {
	return slices.DeleteFunc(files(r.store, dir), func(name string) bool { return !strings.Contains(name, part) })
}

// keyFinding waits until the findings about keys have want, or for "" until there is none.
func (r *backupRig) keyFinding(want string) {
	r.t.Helper()
	var got string
	for range 100 {
		time.Sleep(200 * time.Millisecond)
		got = ""
		for _, f := range must(r.c.Health(r.ctx)).Findings {
			if f.Kind == "store_key" {
				got += fmt.Sprintln(f.Severity, f.Cause)
			}
		}
		if strings.Contains(got, want) && (got == "") == (want == "") {
			return
		}
	}
	r.t.Fatalf("the findings about keys are %q, want %q", got, want)
}

func (r *backupRig) wantEncrypted(key string) {
	r.t.Helper()
	for _, name := range files(r.store, "/") {
		if objstore.KeyOf(name) != idOf(key) || bytes.Contains(readFile(r.store, name), make([]byte, 16)) {
			r.t.Errorf("%s is not encrypted with key %s", name, key)
		}
	}
}

// decrypt replaces an object by its data, under the name to.
func (r *backupRig) decrypt(root, name, to string) {
	keys := new(objstore.Keyring)
	r.ok(keys.Load(keyText("a")))
	var plain bytes.Buffer
	r.ok(keys.Decrypt(strings.TrimPrefix(name, root), &plain, bytes.NewReader(readFile(r.store, name))))
	r.ok(r.store.Remove(name))
	r.ok(storage.ReplaceFile(r.store, to, plain.Bytes()))
}

func TestEncryptedStores(t *testing.T) {
	withBackupRig(t, 3, func(r *backupRig) {
		r.tieredTopic()
		r.upload(0, 12)
		r.backUp()
		r.upload(12, 20)
		r.backUp()
		if r.wantEncrypted("a"); len(r.objects("/tier", ".keys")) == 0 {
			r.t.Fatal("there is no key index")
		}
		r.want("t", 0, 20)
		if found := must(r.c.Lookup(r.ctx, "t", client.LookupOptions{Filter: wire.Filter{Key: []byte("4")}})); len(found) != 1 {
			t.Errorf("found %d records with key 4, want 1", len(found))
		}
		r.keyFinding("")
		end := int(r.uploaded())

		keys := keysOf("b")
		other := newBackupRig(r.t, 1, r.store, keys.configure, tiering)
		lacks := "lacks the key " + idOf("a").String()
		other.says(other.outcome(other.Restore(r.ctx, r.url, client.BackupRestoreOptions{SkipDamaged: true})), lacks)
		_, _, err := other.c.RestoreTopic(r.ctx, "t", client.RestoreOptions{})
		other.says(err, lacks)
		if b := must(other.List(r.ctx, r.url))[0]; b.State != "unreadable" || b.Key != idOf("a").String() {
			t.Errorf("without its key the backup is listed as %+v", b)
		}

		keys.set(other, "ba", 1)
		other.wait(other.restoreAs("copy"))
		other.want("copy", 0, 20)
		_, _, err = other.c.RestoreTopic(r.ctx, "t", client.RestoreOptions{})
		other.ok(err)
		other.want("t", 0, end)
	}, keysOf("a", "a", "a").configure, tiering)
}

func TestKeyRotation(t *testing.T) {
	testenv.Medium(t)
	keys := keysOf("", "", "")
	withBackupRig(t, 3, func(r *backupRig) {
		r.tieredTopic()
		r.upload(0, 10)
		plain := r.backUp()
		keys.set(r, "a", 1)
		r.keyFinding("on nodes 2, 3, and is needed by: new objects of node 1")
		keys.set(r, "a", 2, 3)
		r.keyFinding("")
		r.upload(10, 20)
		if full := r.backUp(); full.Bytes < 20*10_000 {
			t.Errorf("the first encrypted backup uploaded %d bytes, so it shares plain objects", full.Bytes)
		}
		records := r.objects("/", ".log")

		keys.set(r, "ab", 1)
		r.keyFinding("warning the key " + idOf("b").String() + " is missing from store-key-file on nodes 2, 3; nothing needs it")
		keys.set(r, "ab", 2, 3)
		r.keyFinding("")
		keys.set(r, "ba", 1, 2, 3)
		r.upload(20, 30)
		if next := r.backUp(); next.Bytes > 20*10_000 {
			t.Errorf("the backup after a rotation uploaded %d bytes", next.Bytes)
		}
		if now := r.objects("/", ".log"); !slices.Equal(now[:len(records)], records) || objstore.KeyOf(now[len(now)-1]) != idOf("b") {
			t.Errorf("the rotation changed %v to %v", records, now)
		}
		r.want("t", 0, 30)
		r.wait(r.restoreAs("copy"))
		r.want("copy", 0, 30)
		if job := r.wait(r.Verify(r.ctx, r.url, plain.ID, 0)); !strings.Contains(job.Warning, "not encrypted") {
			t.Errorf("a plain backup has the warning %q", job.Warning)
		}
		all, _, err := r.c.Operator().StoreKeys(r.ctx, r.url)
		if r.ok(err); len(all) != 3 || slices.ContainsFunc(all, func(k client.StoreKey) bool { return k.TieredObjects*k.BackupObjects == 0 }) {
			t.Errorf("got %+v, want objects without a key and with both", all)
		}

		keys.set(r, "b", 1, 2, 3)
		r.keyFinding("problem the key " + idOf("a").String() + " is missing from store-key-file on nodes 1, 2, 3, and is needed by")
		r.says(r.outcome(r.Create(r.ctx, r.url, client.BackupOptions{})), "backup create --full")
		must(r.c.Trim(r.ctx, "t", 0, 30))
		r.wait(r.Create(r.ctx, r.url, client.BackupOptions{Full: true}))
		time.Sleep(20 * time.Second)
		r.keyFinding("")
		if all, _, _ = r.c.Operator().StoreKeys(r.ctx, ""); slices.ContainsFunc(all, func(k client.StoreKey) bool { return k.ID == idOf("a").String() }) {
			t.Errorf("the retired key is still listed: %+v", all)
		}
	}, keys.configure, tiering)
}

func TestBrokerWithoutItsKey(t *testing.T) {
	for _, file := range []string{"b", ""} {
		keys := keysOf("a")
		withBackupRig(t, 1, func(r *backupRig) {
			r.tieredTopic()
			r.upload(0, 10)
			records, end := r.objects("/tier", ".log"), r.uploaded()
			keys.set(r, file, 1)
			r.Stop(1)
			r.Restart(1)
			r.keyFinding("tiered objects")
			r.fill(10, 20)

			x := must(r.c.NewConsumer(client.ConsumerOptions{}))
			defer x.Close()
			ctx, cancel := context.WithTimeout(r.ctx, time.Minute)
			defer cancel()
			r.ok(x.AssignTopic(ctx, "t", client.Range{From: client.Start()}))
			if got, err := x.Poll(ctx); len(got) > 0 || errors.Is(err, wire.CodeCorrupt) {
				t.Errorf("read %d records, %v", len(got), err)
			}
			at := wire.FetchPartition{Topic: r.Broker(1).Image().Topic("t").ID, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1 << 20}
			var resp wire.FetchResponse
			r.ok(r.Call(1, &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: 1 << 20, Partitions: []wire.FetchPartition{at}}, &resp))
			if code := resp.Partitions[0].Code; code != wire.CodeStoreKey {
				t.Errorf("a fetch got %v", code)
			}
			if now := r.objects("/tier", ".log"); !slices.Equal(now, records) || r.uploaded() != end {
				t.Errorf("the objects changed from %v to %v", records, now)
			}
			if file == "" {
				r.says(r.outcome(r.Create(r.ctx, r.url, client.BackupOptions{})), "has no store-key-file")
				r.wantEncrypted("a")
			}

			keys.set(r, "a", 1)
			r.upload(20, 30)
			r.want("t", 0, 30)
			r.keyFinding("")
		}, keys.configure, tiering)
	}
}

func TestAlteredTieredObjects(t *testing.T) {
	for name, harm := range map[string]func(r *backupRig, objects []string){
		"a bit":     func(r *backupRig, o []string) { r.ok(r.store.FlipBit(o[1], 100, 0)) },
		"swapped":   func(r *backupRig, o []string) { r.ok(storage.ReplaceFile(r.store, o[1], readFile(r.store, o[0]))) },
		"decrypted": func(r *backupRig, o []string) { r.decrypt("/tier/", o[1], o[1]) },
		"plain name": func(r *backupRig, o []string) {
			plain, _ := objstore.SplitName(o[1])
			r.decrypt("/tier/", o[1], plain)
		},
	} {
		withBackupRig(t, 1, func(r *backupRig) {
			r.tieredTopic()
			for i := 0; i < 12; i += 4 {
				r.upload(i, i+4)
			}
			harm(r, r.objects("/tier", ".log"))
			if keys, _, err := r.read("t"); len(keys) != 3 || !errors.Is(err, wire.CodeCorrupt) || !r.finds("offsets_unreadable") {
				t.Errorf("%s: read %v, %v", name, keys, err)
			}
		}, keysOf("a").configure, tiering)
	}
}

func TestPlainHeadIsNotFollowed(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.tieredTopic()
		r.upload(0, 10)
		r.Stop(1)
		head := r.objects("/tier", ".head")[0]
		original := readFile(r.store, head)
		r.decrypt("/tier/", head, head[:strings.LastIndex(head, "/")]+"/00000000000000000099-00000000000000000099.head")
		r.ok(storage.ReplaceFile(r.store, head, original))
		r.Restart(1)
		time.Sleep(time.Second)
		r.says(fmt.Errorf("%v", must(r.c.Health(r.ctx)).Findings), "no broker wrote it")

		other := newBackupRig(r.t, 1, r.store, keysOf("a").configure, tiering)
		_, _, err := other.c.RestoreTopic(r.ctx, "t", client.RestoreOptions{})
		r.says(err, "no broker wrote it")
	}, keysOf("a").configure, tiering)
}

func TestAlteredBackups(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		must(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "t"}))
		r.fill(0, 10)
		r.backUp()
		r.ok(r.store.FlipBit(r.objects("/backups/records", "")[0], 20_000, 0))
		r.says(r.outcome(r.Verify(r.ctx, r.url, "", 0)), "fails authentication")
		r.wait(r.Restore(r.ctx, r.url, client.BackupRestoreOptions{Topics: map[string]string{"t": "rest"}, SkipDamaged: true}))
		if keys, _, err := r.read("rest"); err != nil || strings.Join(keys, "") != "01456789" { // the end of record 1 is zeros anyway
			t.Errorf("saved %v, %v; want all records outside the second frame", keys, err)
		}

		manifest := r.objects("/backups", "manifest")[0]
		r.decrypt("/backups/", manifest, manifest)
		r.says(r.outcome(r.restoreAs("copy")), "fails authentication")
		plain, _ := objstore.SplitName(manifest)
		r.ok(r.store.Rename(manifest, plain))
		r.says(r.outcome(r.restoreAs("copy")), "no broker wrote it")

		// Nothing now shows that the backup was encrypted.
		started := r.objects("/backups", "started")[0]
		plain, _ = objstore.SplitName(started)
		r.decrypt("/backups/", started, plain)
		strict := newBackupRig(r.t, 1, r.store, keysOf("a").configure, func(c *broker.Config, _ *broker.Env) { c.StoreRefusePlain = true })
		r.says(strict.outcome(strict.restoreAs("copy")), "store-refuse-plain")
	}, keysOf("a").configure)
}

func TestPlainChunkIsNotSealedIn(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.fill(0, 30)
		job := r.startSlowly()
		r.Await("a chunk is stored", func() bool { return len(r.objects("/backups/records", "")) > 1 })
		chunk := r.objects("/backups/records", "")[0]
		plain, _ := objstore.SplitName(chunk)
		r.decrypt("/backups/", chunk, plain)
		r.wait(job, nil)
		r.wantEncrypted("a")
		r.wait(r.restoreAs("copy"))
		r.want("copy", 0, 30)
	}, keysOf("a").configure)
}

func TestEncryptedBackupMinIO(t *testing.T) {
	endpoint := testenv.MinIO(t)
	t.Setenv("AWS_ACCESS_KEY_ID", testenv.MinIOUser)
	t.Setenv("AWS_SECRET_ACCESS_KEY", testenv.MinIOPassword)
	t.Setenv("AWS_SESSION_TOKEN", "")
	start := func(keys string) *backupRig {
		r := newBackupRig(t, 1, nil, keysOf(keys).configure, func(c *broker.Config, _ *broker.Env) {
			c.BackupEndpoint, c.BackupRoot = endpoint, "s3://"+testenv.MinIOBucket
		})
		r.url = "s3://" + testenv.MinIOBucket + "/encrypted"
		return r
	}
	r := start("a")
	must(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "t"}))
	r.fill(0, 1000) // enough for a multipart upload
	r.backUp()
	keyless := start("")
	keyless.says(keyless.outcome(keyless.restoreAll("")), "STORE_KEY")
	r = start("ba")
	r.wait(r.restoreAll(""))
	r.want("t", 0, 1000)
}

// The controller has no key yet, so only the leader can stop the backup.
func TestLeaderWithAKeyUploadsNoPlainChunk(t *testing.T) {
	keys := keysOf()
	withBackupRig(t, 3, func(r *backupRig) {
		topic := must(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "t", Partitions: 3, Replication: 1}))
		states, controller := r.Broker(1).Image().TopicByID(topic).States, wire.NodeID(r.Broker(1).Quorum().Leader.ID)
		n := 0
		if states[n].Leader == controller {
			n++
		}
		for range 50 {
			must(r.p.Produce(r.ctx, client.Record{Topic: "t", Pinned: true, Partition: int32(n), Value: make([]byte, 10_000)}))
		}
		job := r.startSlowly()
		keys.set(r, "a", int(states[n].Leader))
		r.says(r.outcome(job, nil), "began before store-key-file was set")
	}, keys.configure)
}
