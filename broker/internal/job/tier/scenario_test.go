package tier

import "testing"

// These transcripts show what tiering keeps and deletes; see play. A range excludes its end.

func TestOnlySealedSegmentsAreUploaded(t *testing.T) {
	play(t, "", `
		write 2          => local 0..2, remote 0..0, objects []
		segment 1        => local 0..3, remote 0..3, objects [0]
		segment 2        => local 0..5, remote 0..5, objects [0 3]
	`)
}

func TestLocalRecordsStayUntilTheHeadIsWritten(t *testing.T) {
	play(t, "local.retention.age=1s", `
		refuse .log
		segment 2        => local 0..2, remote 0..0, objects []
		refuse .head     => local 0..2, remote 0..2, objects [0]  # a restore from the store would not find them yet
		refuse nothing   => local 2..2, remote 0..2, objects [0]
	`)
}

func TestLocalAgeRollsAnIdleSegment(t *testing.T) {
	play(t, "local.retention.age=1m", `
		write 2          => local 0..2, remote 0..0, objects []
		wait 1m          => local 2..2, remote 0..2, objects [0]
	`)
}

func TestRemoteRetentionByAge(t *testing.T) {
	play(t, "retention.age=2m", `
		segment 2
		wait 1m
		segment 2        => local 0..4, remote 0..4, objects [0 2]
		wait 30s         => local 2..4, remote 2..4, objects [2]
		wait 2m          => local 4..4, remote 4..4, objects []
	`)
}

func TestRemoteRetentionCountsEachOffsetOnce(t *testing.T) {
	play(t, "retention.bytes=5kB", `
		segment 2
		segment 2
		segment 2        => local 0..6, remote 0..6, objects [0 2 4]  # without the first object, less than the limit would remain
		segment 2        => local 2..8, remote 2..8, objects [2 4 6]
		write 2          => local 4..10, remote 4..8, objects [4 6]  # the active segment counts too
	`)
}

func TestHoldKeepsObjectsButFreesTheDisk(t *testing.T) {
	play(t, "retention.age=1m local.retention.age=1s", `
		set hold=on
		segment 2
		wait 2m          => local 2..2, remote 0..2, objects [0]
		trim 1           => refused, local 2..2, remote 0..2, objects [0]
		set hold=off     => local 2..2, remote 2..2, objects []
	`)
}

func TestBackupSuspendsRetention(t *testing.T) {
	play(t, "retention.age=1m", `
		segment 2
		backup begins
		wait 2m          => local 0..2, remote 0..2, objects [0]
		backup ends      => local 2..2, remote 2..2, objects []
	`)
}

func TestBacklogGroupsKeepUnreadObjects(t *testing.T) {
	play(t, "retention.age=1m backlog.groups=g local.retention.age=1s", `
		segment 2
		segment 2
		wait 2m          => local 4..4, remote 0..4, objects [0 2]
		consume 1        => local 4..4, remote 0..4, objects [0 2]
		consume 3        => local 4..4, remote 2..4, objects [2]
		segment 2
		consume 6        => local 6..6, remote 4..6, objects [4]  # it is read, but not old
	`)
}

func TestCopyIsUploadedOnlyWhereSettled(t *testing.T) {
	play(t, "local.retention.age=1s", `
		settle 0
		segment 4        => local 0..4, remote 0..0, objects []
		settle 3         => local 0..4, remote 0..3, objects [0]
		settle 4         => local 4..4, remote 0..4, objects [0 3]
	`)
}

func TestDeposedLeaderCommitsNothing(t *testing.T) {
	play(t, "local.retention.age=1s", `
		stall
		segment 2        => local 0..2, remote 0..0, objects [0]
		elect            => local 0..2, remote 0..0, objects [0 0]  # the successor uploads the same records
		deliver          => local 0..2, remote 0..0, objects [0 0]  # the old leader is fenced
		deliver          => local 2..2, remote 0..2, objects [0]
	`)
}

func TestRewindQuarantinesWhatFollowsTheFork(t *testing.T) {
	play(t, "", `
		segment 2
		segment 2
		segment 2
		prepare-rewind 3 => local 0..6, remote 0..6, objects [0 2 2 4], quarantine [3 4]  # nothing is void yet
		rewind 3         => local 0..3, remote 0..3, objects [0 2], quarantine [3 4]
	`)
}

func TestRewindBeyondTheUploadsQuarantinesNoObject(t *testing.T) {
	play(t, "", `
		segment 2
		write 2
		rewind 3         => local 0..3, remote 0..3, objects [0 2]  # the rest of the segment is sealed
	`)
}

func TestSweepDeletesWhatFailedUploadsLeft(t *testing.T) {
	play(t, "", `
		segment 2
		refuse .manifest
		segment 2
		refuse nothing
		wait 10s         => local 0..4, remote 0..4, objects [0 2]
	`)
}

func TestFailedSweepHoldsUpNoUpload(t *testing.T) {
	play(t, "", `
		segment 2
		segment 2
		refuse deletions
		trim 3           => local 3..4, remote 3..4, objects [0 2]
		segment 2        => local 3..6, remote 3..6, objects [0 2 4]
		refuse nothing   => local 3..6, remote 3..6, objects [2 4]  # the object with the log start stays
	`)
}

func TestLocalRetentionBySize(t *testing.T) {
	play(t, "local.retention.bytes=3kB", `
		segment 2
		segment 2        => local 0..4, remote 0..4, objects [0 2]
		segment 2        => local 2..6, remote 0..6, objects [0 2 4]
	`)
}
