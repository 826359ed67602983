package cut

import "testing"

// These transcripts show what each round guards against; see play.

func TestCutOfAQuietSource(t *testing.T) {
	play(t, `
		write
		write
		offset 1
		schedule 1h
		cut finish    => log 0..2, stable 2; cut 0..2, stable 2, offset 1, pending 1
	`)
}

func TestSurveyNotesTheStartBeforeATrim(t *testing.T) {
	play(t, `
		write
		offset 0
		cut groups
		offset 1
		trim 1        # rests on an offset that the cut lacks
		cut finish    => log 1..1, stable 1; cut 0..1, stable 1, offset 0
	`)
}

func TestHoldKeepsATransactionWhole(t *testing.T) {
	play(t, `
		begin         => log 0..1, stable 0
		cut hold
		commit        => log 0..1, stable 0; commit waits  # a marker could reach one partition before its end is noted, and another after
		cut ends      => log 0..1, stable 0; commit waits
		cut finish    => log 0..2, stable 2; commit OK; cut 0..1, stable 0
	`)
}

func TestCommitBeforeTheHoldIsInTheCut(t *testing.T) {
	play(t, `
		begin
		cut survey
		commit        => log 0..2, stable 2; commit OK
		cut finish    => log 0..2, stable 2; commit OK; cut 0..2, stable 2
	`)
}

func TestOffsetsPrecedeTheEnds(t *testing.T) {
	play(t, `
		offset 0
		cut groups
		write         # a consumer's output
		offset 1      # and then its commit
		cut finish    => log 0..1, stable 1; cut 0..1, stable 1, offset 0  # the work is repeated, not skipped
	`)
}

func TestDelayedRecordIsPendingOrDelivered(t *testing.T) {
	play(t, `
		schedule 100ms
		cut delays
		wait 200ms    => log 0..0, stable 0  # it is due, but the cut has it as pending
		cut finish    => log 0..1, stable 1; cut 0..0, stable 0, pending 1
		cut finish    => log 0..1, stable 1; cut 0..1, stable 1
	`)
}

func TestLapsedHoldVoidsTheCut(t *testing.T) {
	play(t, `
		begin
		cut hold
		commit        => log 0..1, stable 0; commit waits
		wait 600ms    => log 0..2, stable 2; commit OK  # a slow driver stops no client for long
		cut finish    => log 0..2, stable 2; commit OK; no cut: BUSY: a coordinator resumed before the cut was complete
	`)
}

func TestNewLeaderEpochLeavesTheTopicOut(t *testing.T) {
	play(t, `
		cut ends
		grow          # begins a leader epoch
		cut finish    => log 0..0, stable 0; cut without orders
		cut finish    => log 0..0, stable 0; cut 0..0, stable 0
	`)
}
