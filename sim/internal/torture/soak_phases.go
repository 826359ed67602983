package torture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/sim/internal/ledger"
	"github.com/teralog/teralog/wire"
)

func (s *soak) setUp(ctx context.Context) error {
	if err := s.primary.found(ctx, soakBrokers); err != nil {
		return err
	}
	if err := s.standby.found(ctx, len(s.standby.nodes)); err != nil {
		return err
	}
	var users drillUsers
	s.t.admin = s.primary.admin
	if err := users.create(ctx, s.t); err != nil {
		return err
	}
	for _, line := range s.setUpCommands() {
		if _, err := s.primary.operate(ctx, line); err != nil {
			return err
		}
	}
	ca, err := os.ReadFile(s.primary.file("ca.crt"))
	if err != nil {
		return err
	}
	// With three replicas, each of the standby's brokers would have thrice the work of the primary's.
	err = s.standby.admin.CreateMirror(ctx, wire.MirrorSpec{Name: "dr", Source: s.primary.bootstrap(), Topics: []string{"*"}, Groups: []string{"*"},
		Replication: 1, ACLs: true, Access: wire.MirrorAccess{User: users.mirror.User, Password: users.mirror.Password, TLS: true, CA: string(ca)}})
	if err != nil {
		return err
	}
	if err := s.primary.awaitHealthy(ctx); err != nil {
		return err
	}
	s.orders.start(ctx, s, users.shop)
	return s.t.startWorkloads(ctx, func() (*client.Client, error) { return s.primary.dial(s.primary.login) })
}

func (s *soak) setUpCommands() []string {
	lines := []string{
		"acl allow --principal shop --group orders --prefix --op all",
		"acl allow --principal shop --transactional-id orders --prefix --op all",
		"group alter " + shippingQueue + " -c share.order=strict",
	}
	for _, topic := range orderTopics {
		partitions := s.partitions / 10
		if topic == ordersTopic {
			partitions = s.partitions - 3*partitions
		}
		lines = append(lines, fmt.Sprintf("topic create %s -p %d --yes -c audit=on -c tier=on -c segment.age=%.0fs -c local.retention.age=%.0fs",
			topic, partitions, s.length.Seconds()/4, s.length.Seconds()/10))
	}
	return lines
}

// churn replaces a client every three seconds. Every other one crashes.
func (s *soak) churn(ctx context.Context) error {
	const interval = 3 * time.Second
	count := int(s.length * 15 / 100 / interval)
	for n := range count {
		select {
		case s.orders.replace <- n%2 == 0:
			task.Sleep(ctx, interval)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	s.note("clients replaced", "%d", count)
	return nil
}

func (s *soak) restart(ctx context.Context) error {
	for _, n := range s.primary.nodes[:soakBrokers] {
		s.say("restarting node %d", n.id)
		if err := s.primary.stop(n); err != nil {
			return err
		}
		if err := s.primary.start(ctx, n); err != nil {
			return err
		}
	}
	return nil
}

// expand adds a broker to the first rack.
func (s *soak) expand(ctx context.Context) error {
	added := s.primary.nodes[soakBrokers]
	if err := s.primary.start(ctx, added); err != nil {
		return err
	}
	if _, err := s.primary.operate(ctx, "cluster rebalance --yes --wait"); err != nil {
		return err
	}
	d, err := s.primary.admin.DescribeCluster(ctx)
	if err != nil {
		return err
	}
	var shares []string
	for _, n := range d.Nodes {
		shares = append(shares, fmt.Sprintf("%d/%d", n.Leaders, n.Replicas))
	}
	s.note("leaders/replicas", "%v after the expansion", shares)
	if !slices.ContainsFunc(d.Nodes, func(n wire.NodeDescription) bool { return n.ID == added.id && n.Replicas > 0 }) {
		s.check("expansion", errors.New("the new broker has no replicas"))
	}
	return s.primary.awaitHealthy(ctx)
}

// decommission removes a voter from the first rack.
func (s *soak) decommission(ctx context.Context) error {
	if _, err := s.primary.operate(ctx, "node decommission 1 --yes --wait"); err != nil {
		return err
	}
	s.primary.serving[0].Store(false)
	return s.await(ctx, "the removed broker to stop", func(ctx context.Context) error {
		if !s.primary.nodes[0].exited() {
			return errors.New("it is running")
		}
		return s.primary.awaitHealthy(ctx)
	})
}

// replay reads everything from the start, which by now is only in the object store.
func (s *soak) replay(ctx context.Context) error {
	before, err := s.downloaded(ctx)
	if err != nil {
		return err
	}
	o := &s.orders
	known := o.followed.Count(allSteps...)
	if err := o.readBack(ctx, s.primary, &o.replayed); err != nil {
		return err
	}
	after, err := s.downloaded(ctx)
	if err != nil {
		return err
	}
	read := o.replayed.Count(allSteps...)
	s.note("replayed", "%d records, with %.1f MB from the object store", read, (after-before)/1e6)
	if read < known || after == before {
		s.check("replay", fmt.Errorf("it must use the object store, and find at least %d records", known))
	}
	return nil
}

// downloaded returns the bytes that the primary's running brokers have read from the object store.
func (s *soak) downloaded(ctx context.Context) (total float64, err error) {
	for i := range s.primary.nodes {
		err = cmp.Or(err, s.await(ctx, "metrics", func(ctx context.Context) error {
			page, err := s.primary.metrics(ctx, i)
			total += page["teralog_tier_downloaded_bytes_total"]
			return err
		}))
	}
	return total, err
}

// verify ends the load and makes every check, also after one has failed.
func (s *soak) verify(ctx context.Context) error {
	for _, w := range s.t.extra {
		w.cancel()
	}
	o := &s.orders
	s.check("orders", o.finish(ctx))
	if err := s.t.verifyWorkloads(ctx); err != nil {
		return err
	}
	for name, summary := range s.t.result.Workloads {
		s.note(name, "%s", summary)
	}
	var log, copied ledger.Orders
	if err := o.readBack(ctx, s.primary, &log); err != nil {
		return err
	}
	o.verify(ctx, &log)
	s.check("standby", s.awaitCopy(ctx))
	s.check("standby", cmp.Or(o.readBack(ctx, s.standby, &copied), copied.Matches(&log, allSteps...)))
	s.note("read back", "%d records from the primary, %d from the standby", log.Count(allSteps...), copied.Count(allSteps...))
	_, err := s.standby.operate(ctx, "mirror verify dr")
	s.check("standby", err)
	for _, site := range []*soakSite{s.standby, s.primary} {
		trail, err := site.operate(ctx, "audit verify")
		s.check("audit", err)
		s.note(site.name+"'s audit trail", "%s", cmp.Or(trail, "failed"))
		s.check(site.name, site.awaitHealthy(ctx))
		var stopping sync.WaitGroup
		for _, n := range site.nodes {
			stopping.Go(func() { s.check(site.name, cmp.Or(site.stop(n), n.verifyFiles())) })
		}
		stopping.Wait()
	}
	return ctx.Err()
}

func (s *soak) awaitCopy(ctx context.Context) error {
	from := time.Now()
	return s.await(ctx, "the standby to catch up", func(ctx context.Context) error {
		allowed := time.Since(from).Milliseconds()
		m, err := s.standby.admin.DescribeMirror(ctx, "dr")
		if err != nil {
			return err
		}
		for _, p := range m.Partitions {
			if p.End < p.SourceEnd || p.LagMillis > allowed {
				return fmt.Errorf("%+v", p)
			}
		}
		return nil
	})
}
