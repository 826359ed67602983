package integration

import (
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// afterGrowth returns the values in partition 0 that follow the topic's first growth.
func (s *site) afterGrowth(topic string) (values []string) {
	growth := s.Broker(1).Image().Topic(topic).Growths[0]
	c := value(s.NewConsumer(client.ConsumerOptions{}))(s)
	defer c.Close()
	s.must(c.Assign(s.ctx, topic, 0, client.Range{From: client.Start(), To: client.End()}))
	for {
		ms, err := c.Poll(s.ctx)
		if err == client.ErrEnd {
			return values
		}
		s.must(err)
		for _, m := range ms {
			if growth.Precedes(0, m.LeaderEpoch) {
				values = append(values, string(m.Value))
			}
		}
	}
}

func TestFailbackAfterMissedGrowth(t *testing.T) {
	for _, total := range []int32{3, 4} {
		twoSites(t, 1, func(a, b *site) {
			a.must(a.write("orders", "shared"))
			b.must(b.CreateMirror(b.ctx, a.spec("dr")))
			b.settle("dr")
			value(b.PromoteMirror(b.ctx, "dr", true))(b)
			a.must(a.AddPartitions(a.ctx, "orders", 3, false))
			a.must(a.write("orders", "stranded"))
			b.must(b.write("orders", "before"))

			back := b.spec("back")
			back.Failback = true
			a.fails(a.CreateMirror(a.ctx, back), "add partitions at the source")
			b.must(b.AddPartitions(b.ctx, "orders", total, false))
			b.must(b.write("orders", "after"))
			a.must(a.CreateMirror(a.ctx, back))
			value(a.PromoteMirror(a.ctx, "back", false))(a)
			a.holds("orders", "0:shared 2:before 3:after")
			a.want("records after the growth", a.afterGrowth("orders"), "[after]")
		})
	}
}

// The old source redrives a letter after the fork, and trims it. The failback voids that redrive.
func TestFailbackRestoresTrimmedLetters(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.must(a.write("orders", "bad"))
		a.handle("pay", "orders", client.RetryOrdered, 6*time.Second, true)
		spec, back := a.spec("dr"), b.spec("back")
		spec.Groups, back.Groups, back.Failback = []string{"pay"}, []string{"pay"}, true
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")
		value(b.PromoteMirror(b.ctx, "dr", true))(b)
		a.want("letters redriven after the fork", a.redrive("pay"), "1")

		a.must(a.CreateMirror(a.ctx, back))
		a.settle("back")
		a.promote("back")
		a.want("letters redriven after the failback", a.redrive("pay"), "1")
		a.want("records handled", a.handle("pay", "orders", client.RetryOrdered, 6*time.Second, false), "[bad]")
	})
}

func TestFailbackVoidsLettersFromAfterTheCut(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.must(a.write("orders", "bad"))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.force("dr")
		a.handle("pay", "orders", client.RetryOrdered, 6*time.Second, true)

		a.failBackFrom(b)
		a.want("records handled", a.handle("pay", "orders", client.RetryOrdered, 6*time.Second, false), "[bad]")
		a.want("letters", a.values(wire.DeadLetterTopic("pay")), "")
	})
}

func TestFailbackAfterAQueuesFirstDeadLetter(t *testing.T) {
	testenv.Medium(t)
	for _, rejectedAgain := range []bool{false, true} {
		twoSites(t, 1, func(a, b *site) {
			a.must(a.write("orders", "good"))
			value(workOff(a.ctx, a.Client, "orders", -1))(a)
			a.must(a.write("orders", "bad later"))
			b.must(b.CreateMirror(b.ctx, a.spec("dr")))
			b.settle("dr")
			b.force("dr")
			value(workOff(a.ctx, a.Client, "orders", 1))(a)
			if rejectedAgain {
				value(workOff(b.ctx, b.Client, "orders", 1))(b)
			}

			a.failBackFrom(b)
			if rejectedAgain {
				a.want("letters redriven", a.redrive("shipping"), "1")
			}
			a.want("accepted", value(workOff(a.ctx, a.Client, "orders", -1))(a), "[1 2]")
		})
	}
}

func TestFailbackKeepsLettersThatAreNotVoid(t *testing.T) {
	f := func(name string, groups []string, after func(a *site)) {
		t.Run(name, func(t *testing.T) {
			twoSites(t, 1, func(a, b *site) {
				a.must(a.write("orders", "bad"))
				spec, back := a.spec("dr"), b.spec("back")
				spec.Groups, back.Failback = groups, true
				b.must(b.CreateMirror(b.ctx, spec))
				b.settle("dr")
				b.force("dr")
				a.handle("pay", "orders", client.RetryOrdered, 6*time.Second, true)
				after(a)
				a.fails(a.CreateMirror(a.ctx, back), wire.DeadLetterTopic("pay"))
			})
		})
	}
	f("the group was not mirrored", nil, func(*site) {})
	f("some are of another topic", []string{"*"}, func(a *site) { a.create(wire.RetryTopic("pay", "local"), 1) })
	f("they are on hold", []string{"*"}, func(a *site) {
		a.must(a.AlterTopic(a.ctx, wire.DeadLetterTopic("pay"), client.TopicChange{Set: settings("hold=on")}))
	})
}

// A group whose name ends like a hash gets no record of ownership.
func TestFailbackRefusesLettersWithoutOwnerOrRetries(t *testing.T) {
	for _, c := range []struct{ pattern, group string }{
		{"pay*", "pay.0123456789ab"},
		{"pay e*", "pay eu.0123456789ab"},
		{"pay eu.0123456789ab", "pay eu.0123456789ab"},
	} {
		twoSites(t, 1, func(a, b *site) {
			a.must(a.write("orders", "bad"))
			b.must(b.CreateMirror(b.ctx, a.spec("dr")))
			b.settle("dr")
			b.force("dr")
			a.handle(c.group, "orders", client.RetryOrdered, 6*time.Second, true)
			letters := wire.DeadLetterTopic(c.group)
			a.want("letters", a.values(letters), "bad")
			a.drop(wire.RetryTopic(c.group, "orders"))
			for _, unrelated := range []string{wire.DeadLetterTopic("other"), wire.RetryTopic("payroll", "local"), wire.DeadLetterTopic("payroll")} {
				a.create(unrelated, 1)
			}
			back := b.spec("back")
			back.Groups, back.Failback = []string{c.pattern}, true
			a.fails(a.CreateMirror(a.ctx, back), letters)
			a.drop(letters)
			a.must(a.CreateMirror(a.ctx, back))
		})
	}
}

func TestFailbackKeepsTheLettersOfAReaderOfTheCopy(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.must(a.write("orders", "bad"))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.force("dr")
		back := b.spec("back")
		back.Failback = true
		a.must(a.CreateMirror(a.ctx, back))
		a.settle("back")
		a.handle("pay", "orders", client.RetryOrdered, 6*time.Second, true)
		time.Sleep(time.Minute)
		a.want("letters", a.values(wire.DeadLetterTopic("pay")), "bad")
	})
}
