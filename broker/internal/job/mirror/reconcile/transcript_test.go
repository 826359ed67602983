package reconcile

import (
	"errors"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// These transcripts show a mirror's rounds; see play.

const copying = `
	west mirror   => running
	west round    => west/orders: copy
	west copy
`

func TestPlannedPromotionAndReturn(t *testing.T) {
	play(t, copying+`
		east write orders b
		west promote         => draining
		west round           => east/orders: sealed
		east write orders c  => READ_ONLY
		west round           =>                      # west lacks b
		west write orders c  => READ_ONLY            # never are both writable
		west copy
		west round           => forking
		west round           => west/orders: writable; promoted
		west write orders c

		east mirror          => running              # east is sealed and has nothing to give up, so no flag is needed
		east round           => east/orders: copy; void from 2
		east copy
		east promote
		east round           => west/orders: sealed; forking
		east round           => east/orders: writable; promoted
		east read            => a; b; c
	`)
}

func TestDelayTopicIsDrainedBeforeItsTarget(t *testing.T) {
	play(t, `
		east delay-topic later
		west mirror
		west round           => west/orders: copy; west/later: sealed
		west copy
		east write later x
		west promote
		west round           => east/later: sealed
		west round           =>                      # x has not been taken, and a sealed target would refuse it
		east write orders b  =>
		east wait 6s
		west round           => problem: topic later: this delay topic still holds records; if that lasts, `+"`teralog cluster health`"+` in the source says why
		east take later
		west round           => east/orders: sealed
		west copy
		west round           => forking
		west round           => west/later: writable; west/orders: writable; promoted
	`)
}

func TestResumeCancelsADrain(t *testing.T) {
	play(t, `east delay-topic later
		west mirror
		west round
		west promote
		west round           => east/later: sealed
		west restart
		west round
		east wait 3s
		west round           => east/orders: sealed
		west resume          => resuming
		west restart
		west round           => east/orders: writable; east/later: writable; running
	`)
}

func TestRefusedPromotionUnsealsTheSource(t *testing.T) {
	play(t, copying+`
		east deny
		west promote
		west round           => resuming: the source refused the promotion: topic orders: source east:1: DENIED
		west round           => running: the source refused the promotion: topic orders: source east:1: DENIED
		east write orders b  =>
	`)
}

func TestDeletedTopicRefusesAPromotion(t *testing.T) {
	const refusal = "topic orders: the source has deleted it; undelete it there or delete its copy, and promote again"
	play(t, copying+`
		east set orders trash.period=3d
		east delete orders
		west promote         => INVALID_REQUEST: `+refusal+`
		east undelete orders
		west promote         => draining
		east delete orders
		west round           => resuming: `+refusal+`
		west round           => running: `+refusal+`
	`)
}

func TestUndeletedCopyIsPromotedToo(t *testing.T) {
	play(t, `
		east delay-topic later
		west mirror
		west round           => west/orders: copy; west/later: sealed
		west set orders trash.period=3d
		west delete orders
		west force
		west round           => promoted
		west round           =>
		west undelete orders
		west write orders b  => READ_ONLY
		west round           => west/later: writable; west/orders: writable
		west write orders b  =>
		west round           =>
	`)
}

func TestMirrorsWaitForAnUndeletedCopy(t *testing.T) {
	play(t, copying+`
		west set orders trash.period=3d
		west delete orders
		west force
		west round              => promoted
		west undelete orders
		west depose orders
		west round              => problem: the undeleted topic orders is still read-only; each of its partitions needs a leader
		west mirror --failback  => INVALID_REQUEST: mirror m is still promoting the undeleted topic orders; try again in a few seconds
		east mirror --failback  => INVALID_REQUEST: topic orders: the source is still promoting it
		west elect orders
		west round              => west/orders: writable
		east mirror --failback  => running
	`)
}

func TestDelayTopicInTheStandbysTrashRefusesAPromotion(t *testing.T) {
	const why = "delay topic later: this cluster has it in the trash, so a promotion would lack it; undelete or purge it"
	play(t, `
		east delay-topic later
		west mirror
		west round           => west/orders: copy; west/later: sealed
		west set later trash.period=3d
		west delete later
		west round           =>
		west promote         => INVALID_REQUEST: `+why+`
		west undelete later
		west promote         => draining
	`)
}

func TestCopyOfADeletedTopicCanBeReleasedFromItsHold(t *testing.T) {
	const held = "INVALID_REQUEST: topic orders is on hold; none of its records can be removed before `teralog topic hold orders --release`"
	const release = `
		east delete orders
		west round
		west delete orders   => ` + held + `
		west set orders hold=off
		west round
		west delete orders   =>
	`
	play(t, copying+"west set orders hold=on"+release)
	play(t, "east set orders hold=on"+copying+"east set orders hold=off"+release)
	play(t, "east set orders hold=on"+copying+`
		west set orders hold=off                     # which the source's hold overrules, and which is then forgotten
		west round
		east set orders hold=off`+release)
}

func TestResumeUndoesALateSeal(t *testing.T) {
	play(t, `east delay-topic later
		west mirror
		west round
		west promote
		west resume          => resuming
		west round           =>
		east set orders mirror.role=sealed           # the drain's request has waited for a delay coordinator
		east wait 6s
		west round           => east/orders: writable; running
	`)
}

func TestDrainAbortsAnOverdueTransaction(t *testing.T) {
	play(t, copying+`
		east begin 1m
		west promote
		west round           => east/orders: sealed
		east wait 9s
		west round           =>                      # the client may still commit
		east wait 2s
		west round           => east aborts; forking
	`)
}

func TestDrainSparesALongTransaction(t *testing.T) {
	const reason = "transaction \"pay\" is still open in the source, and its time-out is 1h0m0s; promote again once it has ended, or run `teralog txn abort` there"
	play(t, copying+`
		east begin 1h
		west promote
		west round           => east/orders: sealed
		east wait 11s
		west round           => resuming: `+reason+`
		west round           => east/orders: writable; running: `+reason)
}

func TestForcedPromotionAndFailback(t *testing.T) {
	play(t, copying+`
		east write orders b
		east down
		west promote         => INVALID_REQUEST: source east:1: connection lost; if the source is gone, promote with --force
		west force           => forking
		west round           => west/orders: writable; promoted
		west write orders c
		east up

		east mirror          => INVALID_REQUEST: topic orders: it may have records that the source lacks; --failback moves them to quarantine
		east mirror --failback
		east begin 1m
		east round           => east/orders: sealed; east aborts; east/orders: copy; void from 1  # or a late commit would complete void records
		east copy
		east read            => a; c
	`)
}

func TestEndOfADrill(t *testing.T) {
	play(t, `east delay-topic later
		west mirror
		west round
		west copy
		west force
		west round           => west/later: writable; west/orders: writable; promoted
		west write orders x
		east write orders b  =>                      # the source stays in service
		west mirror --failback
		west round           => west/orders: sealed; west/orders: copy; void from 1; west/later: sealed
		west copy
		west read            => a; b
	`)
}

func TestDrainTellsLateRecordsFromMarkers(t *testing.T) {
	play(t, `
		east delay-topic later
		west mirror
		west round
		west copy
		west promote
		west round           => east/later: sealed
		east marker later                            # so soon, it may be a record
		west round           =>
		east wait 3s
		west round           =>
		east take later
		east marker later                            # an older source has one for each refused transaction
		west round           => east/orders: sealed; forking
	`)
}

const drainingDelays = `
	east delay-topic later
	west mirror
	west round
	west copy
	east write orders b
	west promote
	west round           => east/later: sealed
	west round           =>                      # it is empty, but a slow leader may still take records
	east wait 3s
	west round           => east/orders: sealed
`

func TestMarkerAfterTheTargetsSealHoldsNothingUp(t *testing.T) {
	play(t, drainingDelays+`
		east marker later
		west round           =>
		east wait 3s
		west copy
		west round           => forking
	`)
}

func TestDrainGivesUpOnRecordsThatASealedTargetRefuses(t *testing.T) {
	const reason = "topic late: it has records that its sealed target cannot take; promote again"
	play(t, drainingDelays+`
		east delay-topic late
		east write late x
		west copy
		west round           => west/late: sealed; east/late: sealed
		west round           =>
		east take late
		east wait 6s
		west round           => resuming: `+reason+`
		west round
		east write orders c  =>
	`)
}

func TestDrainSurvivesAnElectionInADelayTopic(t *testing.T) {
	play(t, `
		east delay-topic later
		east write later x
		west mirror
		west round
		west copy
		east write orders b
		west promote
		west round           => east/later: sealed
		west round           =>
		east take later
		east wait 3s
		west round           => east/orders: sealed
		east wait 3s
		east depose later
		west round           => problem: topic later: `+errDelaysUnknown.Error()+`
		east elect later
		west copy
		west round           => forking
	`)
}

func TestNewDelayTopicsCannotProlongADrain(t *testing.T) {
	play(t, drainingDelays+`
		east delay-topic second
		west round           => west/second: sealed; east/second: sealed
		west round           =>
		east wait 10s
		east delay-topic third
		west round           => west/third: sealed; east/third: sealed; resuming: topic third: it was created or unsealed during the promotion; promote again
		west round
		east write orders c  =>
		east write third x   =>
	`)
}

func TestDrainKeepsLookingForHiddenTransactions(t *testing.T) {
	play(t, copying+`
		east write orders b
		west promote
		west round           => east/orders: sealed
		east wait 10s
		west round           =>
		east begin 1h
		east hide
		east marker orders                           # the transaction's record, after the first look
		east wait 10s
		west round           =>
		west round           =>
		east wait 10s
		west round           => resuming: orders/0 has an open transaction that the mirror cannot end; see `+"`teralog txn ls`"+` in the source, and promote again
	`)
}

func TestOnlyAnUnbrokenWaitRefusesAPromotion(t *testing.T) {
	s := newSite(t, "west", nil)
	r, since := &round{Instance: upstream.NewInstance(s.host, meta.Record{})}, time.Duration(0)
	for n, c := range []struct {
		result  error
		refused bool
	}{{wire.CodeBusy, false}, {nil, false}, {wire.CodeBusy, false}, {wire.CodeBusy, true}} {
		s.Step(txnGrace)
		err := r.unlessHeld(&since, func(*task.Coro) error { return c.result })(nil)
		if _, refused := errors.AsType[host.Refusal](err); refused != c.refused {
			t.Errorf("call %d: %v, want a refusal: %v", n, err, c.refused)
		}
	}
}
