package kafkaclients

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// TestOrderServiceChangesSites takes the tutorial's service through promotion.md.
// With TERALOG_RELEASE, east runs that binary, so that mirrors copy from it and to it.
func TestOrderServiceChangesSites(t *testing.T) {
	require(t, "bash")
	east, west := startTrialOf(t, cmp.Or(os.Getenv("TERALOG_RELEASE"), binary)), startTrial(t)
	s := &sites{shop: &shop{trial: east, db: t.TempDir()}, roots: east.file(east.readFile(east.ca) + west.readFile(west.ca))}
	s.program = filepath.Join(t.TempDir(), "service")
	east.run("", "go", "build", "-C", examplesDir+"/go", "-o", s.program, ".")
	secret := east.file(password)
	for _, command := range []string{
		"cluster apply " + examplesDir + "/orders.conf",
		"user passwd fulfilment --password-file " + secret,
		"user create dr --superuser --password-file " + secret,
		"user create shop --password-file " + secret,
		"acl allow --principal shop --topic orders --prefix --op write",
		"acl allow --principal shop --transactional-id shop --prefix --op write",
	} {
		east.teralog("", command)
	}
	mirror := func(standby, source *trial, name, flags string) {
		standby.teralog("", fmt.Sprintf("mirror create %s --source %s --topics orders* --acls --source-user dr --source-password-file %s --source-tls-ca %s %s",
			name, source.native, secret, source.ca, flags))
		standby.awaitCut(name)
	}
	s.moveService(east)
	load := s.startLoad(east)
	mirror(west, east, "dr", "")

	t.Log("a drill")
	west.teralog("", "mirror promote dr --dry-run --force")
	west.teralog("", "mirror promote dr --yes --force")
	drill := &sites{shop: &shop{db: t.TempDir()}, roots: s.roots, program: s.program}
	drill.moveService(west)
	drill.awaitState(drill.create("created 1h", "paid"), "paid")
	drill.awaitState(drill.create("created 1s"), "expired")
	drill.create("created 3s")
	drill.stopService()
	mirror(west, east, "dr", "--failback --yes")
	west.teralog("", "mirror verify dr")

	promote := func(standby *trial, name string) {
		next := s.startLoad(standby) // both keep retrying
		standby.teralog("", "mirror promote "+name+" --dry-run")
		standby.teralog("", "mirror promote "+name+" --yes")
		next.await(1)
		load.stop()
		t.Logf("a planned promotion stopped writes for %v", next.first.Sub(load.last).Round(time.Millisecond))
		s.kept, load = append(s.kept, load.acknowledged()...), next
		s.moveService(standby)
		load.await(20)
	}
	failBack := func() {
		mirror(east, west, "back", "--failback --yes")
		promote(east, "back")
		west.teralog("", "mirror delete dr --yes")
		mirror(west, east, "dr", "--failback --yes")
		east.teralog("", "mirror delete back --yes")
	}
	t.Log("a planned promotion and a failback")
	promote(west, "dr")
	failBack()

	t.Log("a forced promotion and a failback")
	s.kept = append(s.kept, load.acknowledged()...) // later ones may be lost
	for _, order := range s.kept {                  // as may the time-outs that the service sets after the cut
		s.eventually(order, func() bool { _, err := os.Stat(filepath.Join(s.db, order)); return err == nil })
	}
	west.awaitCut("dr")
	for _, node := range east.nodes {
		s.must(node.Process.Kill())
		node.Wait()
	}
	lost := load
	load = s.startLoad(west)
	west.teralog("", "mirror promote dr --force --dry-run")
	west.teralog("", "mirror promote dr --force --yes")
	s.moveService(west)
	load.await(20)
	lost.stop()
	east.startBrokers()
	failBack()

	load.stop()
	s.kept = append(s.kept, load.acknowledged()...)
	s.check()
	west.teralog("", "mirror verify dr")
}

// sites runs the order service at one site at a time.
type sites struct {
	*shop
	roots, program string // the file with both CAs, and the service
	service        *exec.Cmd
	loads          int
	kept           []string // orders that must not be lost
}

func (s *sites) moveService(to *trial) {
	s.stopService()
	s.trial = to
	s.service = to.startShell(".", to.file(), fmt.Sprintf("ORDERS_BROKERS=%s ORDERS_CA=%s ORDERS_PASSWORD=%s ORDERS_DB=%s exec %s", to.native, s.roots, password, s.db, s.program))
}

func (s *sites) stopService() {
	if s.service != nil {
		s.service.Process.Signal(syscall.SIGTERM) // it fails if the service has given up on its site
		s.service.Wait()
	}
}

// awaitCut waits until a mirror has a cut of all topics that is newer than the call.
func (c *trial) awaitCut(name string) {
	since := time.Now()
	c.eventually("a cut of "+name, func() bool {
		var status struct {
			Cut struct {
				Time      time.Time
				Uncovered []string `json:"uncovered_topics"`
			}
		}
		c.must(json.Unmarshal([]byte(c.teralog("", "mirror status "+name+" -o json")), &status))
		return status.Cut.Time.After(since) && len(status.Cut.Uncovered) == 0
	})
}

// check expects each order once, with its reminder, and in its last state.
func (s *sites) check() {
	events, reminders := s.teralog("", `consume orders --until-end --read-committed -f %k:%s\n`), s.teralog("", "delay ls orders --limit 10000")
	s.equal("a record of the drill", strings.Contains(events, "order-"), false)
	for _, order := range s.kept {
		s.equal("creations and reminders of "+order, []int{strings.Count(events, order+":created"), strings.Count(reminders, order+"-reminder")}, "[1 1]")
		if strings.HasSuffix(order, "-unpaid") {
			s.awaitState([]string{order}, "expired")
		} else {
			s.awaitState([]string{order}, "paid")
		}
	}
	s.Logf("%d orders", len(s.kept))
}

// A load places orders at one site, each in a transaction with a delayed reminder, and retries every refusal.
type load struct {
	site *trial
	stop func()

	mu          sync.Mutex
	orders      []string
	first, last time.Time // commits
}

func (s *sites) startLoad(site *trial) *load {
	s.loads++
	name, roots := fmt.Sprint("shop", s.loads), x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(s.readFile(s.roots)))
	ctx, cancel := context.WithCancel(site.ctx)
	var running sync.WaitGroup
	l := &load{site: site, stop: func() { cancel(); running.Wait() }}
	site.Cleanup(l.stop)
	running.Go(func() {
		for n := 0; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) { // a new client after an error that ends one
			client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(site.bootstrap, ",")...), kgo.DialTLSConfig(&tls.Config{RootCAs: roots}),
				kgo.SASL(scram.Auth{User: "shop", Pass: password}.AsSha512Mechanism()), kgo.TransactionalID(name), kgo.ProducerLinger(0))
			if err != nil {
				site.Error(err)
				return
			}
			closeClient := sync.OnceFunc(client.Close)
			context.AfterFunc(ctx, func() { time.AfterFunc(5*time.Second, closeClient) }) // a write to a lost site never returns
			for ; err == nil && ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
				n++
				err = l.place(site.ctx, client, fmt.Sprintf("%s-%05d-%s", name, n, []string{"unpaid", "paid", "paid"}[n%3]))
			}
			closeClient()
		}
	})
	return l
}

// place returns nil after a refusal too.
func (l *load) place(ctx context.Context, client *kgo.Client, order string) error {
	records := []*kgo.Record{
		{Topic: "orders-later", Key: []byte(order + "-reminder"), Value: []byte("timeout"), Headers: []kgo.RecordHeader{{Key: "delay", Value: []byte("1h")}}},
		{Topic: "orders", Key: []byte(order), Value: []byte("created 10s")},
	}
	if strings.HasSuffix(order, "-paid") {
		records[1].Value = []byte("created 1h")
		records = append(records, &kgo.Record{Topic: "orders", Key: []byte(order), Value: []byte("paid")})
	}
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	if client.ProduceSync(ctx, records...).FirstErr() != nil {
		return errors.Join(client.AbortBufferedRecords(ctx), client.EndTransaction(ctx, kgo.TryAbort))
	}
	if err := client.EndTransaction(ctx, kgo.TryCommit); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.orders, l.last = append(l.orders, order), time.Now()
	l.first = cmp.Or(l.first, l.last)
	return nil
}

func (l *load) acknowledged() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.orders)
}

func (l *load) await(orders int) {
	l.site.eventually("orders", func() bool { return len(l.acknowledged()) >= orders })
}
