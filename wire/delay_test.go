package wire

import "testing"

func delayMessages(b Batch) []Message {
	id, session := DelayID{PartitionID{4711, 2}, 1800000000000, 16384}, DelaySession{UUID{1, 2}, 3}
	return []Message{
		&ScheduleRequest{session, TxnProducer{"billing-1", 1<<62 + 5, 3}, []DelayTime{{60000, true}}, b}, &ScheduleResponse{1800000000000, 16384},
		&CancelDelayRequest{session, id}, &CancelDelayResponse{},
		&ExportDelaysRequest{id.Target, true, []MovedDelay{{id.Due, 7, []byte("x"), "", ""}}, false},
		&ExportDelaysResponse{5, []MovedDelay{{id.Due, 7, []byte("body"), "", ""}}},
		&ListDelaysRequest{Shard: 3, Topic: 4711, Limit: 100},
		&ListDelaysResponse{Targets: []DelayTarget{{id.Target, 5, 1, id.Due, "no leader"}}, Records: []PendingRecord{{id, []byte("order-7"), 100}}},
	}
}

func TestParseDelayID(t *testing.T) {
	want := DelayID{PartitionID{1<<64 - 5, 2}, 1800000000000, 16384}
	if got, err := ParseDelayID(want.String()); err != nil || got != want {
		t.Errorf("read %v as %v, %v", want, got, err)
	}
	for _, s := range []string{"", "7", "1-2-3", "1-2-3-4-5", "1-2-3--4", "1-4294967296-3-4", "?-2-3-4", "1-2-3-zzzzzzzzzzzzzzz"} {
		if id, err := ParseDelayID(s); err == nil {
			t.Errorf("read %q as %v", s, id)
		}
	}
}
