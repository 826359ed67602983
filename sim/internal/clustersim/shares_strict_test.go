package clustersim

import (
	"testing"
	"time"
)

// A key has the records paid and shipped. The copy has the dead letters of both, and the operator
// redrives them at time 10. Only after a promotion without a cut may the redrive of shipped go first.
func TestOnlyALetterFromTheSourceOvertakesARepetition(t *testing.T) {
	paid, shipped, closed := job{0, 1, "order", "paid"}, job{0, 2, "order", "shipped"}, job{0, 3, "order", "closed"}
	paidAgain, shippedAgain := job{0, 1, "order", "paid again"}, job{0, 2, "order", "shipped again"}
	f := func(withoutCut, letterFromSource bool, overtaker job, allowed bool) {
		t.Helper()
		w := &shares{c: newCluster(1, nil), mayRepeat: withoutCut, sent: map[string]*sentJob{}}
		g := &shareGroup{history: map[string][]*delivery{}}
		deliver := func(j job, at time.Duration, inSource bool) {
			g.history[j.value] = []*delivery{{sentAt: at, doubtful: inSource, session: &shareSession{member: new(shareMember)}}}
		}
		o := &shareOutcome{jobs: []job{paid, shipped, closed}}
		for _, j := range o.jobs {
			w.sent[j.value] = new(sentJob)
		}
		g.moves = []*letterMove{{commitAt: 10, letters: []letter{{job: shipped}, {job: paid}}, redrives: []redrive{{job: shippedAgain}, {job: paidAgain}}}}
		if letterFromSource {
			deliver(shipped, 1, true)
		}
		deliver(overtaker, 11, false)
		deliver(paidAgain, 12, false)
		w.checkStrictOrder(g, o, map[string]time.Duration{paidAgain.value: 13})
		if (w.c.Violation == "") != allowed {
			t.Errorf("the violation is %q", w.c.Violation)
		}
	}

	f(true, true, shippedAgain, true)
	f(false, true, shippedAgain, false)
	f(true, false, shippedAgain, false)
	f(true, true, closed, false)
}
