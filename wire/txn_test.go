package wire

import (
	"reflect"
	"testing"
)

func txnMessages() []Message {
	p, id := TxnProducer{"billing-1", 1<<62 + 5, 3}, PartitionID{4711, 2}
	return []Message{
		&InitTxnRequest{Producer: p, Instance: UUID{1, 2}, TimeoutMillis: 60000}, &InitTxnResponse{p},
		&EndTxnRequest{p, true}, &EndTxnResponse{p},
		&TxnOffsetCommitRequest{p, GroupMember{Group: "g", Member: "m", Generation: 4}, []GroupOffset{{ID: id, Offset: 9, Epoch: 1}}, CommitOrder{7, 8}}, &TxnOffsetCommitResponse{},
		&ListTxnsRequest{3, "billing-1", true, "a"}, &ListTxnsResponse{[]TxnDescription{{p, TxnOpen, 60000, 250, []PartitionID{id}}}, "billing-1"},
		&AbortTxnRequest{p}, &AbortTxnResponse{},
	}
}

func TestMarker(t *testing.T) {
	for _, want := range []Marker{{7, 0, false, 0, 0}, {1<<62 + 5, MarkerEpoch, true, 9, 1 << 40}} {
		b := want.Batch(PartitionID{4711, 2}, 1000)
		if got, ok := b.Marker(); !ok || got != want || b.Verify() != nil {
			t.Errorf("decoded %+v, %v (%v), want %+v", got, ok, b.Verify(), want)
		}
		if _, ok := b[:HeaderSize].Marker(); ok {
			t.Error("decoded a marker from its header alone")
		}
		if code := CodeOf(b.VerifyProduce(BatchLimits{})); code != CodeInvalidBatch {
			t.Errorf("a client's marker gets %v", code)
		}
	}
}

func TestTransactionFieldsOfVersion1(t *testing.T) {
	b := Marker{Producer: 7}.Batch(PartitionID{4711, 2}, 1000)
	for _, m := range []Message{
		&ProduceRequest{Batches: []Batch{b}, TxnID: "billing-1", Conditional: true, ExpectedEnd: 41},
		&FetchRequest{ReadCommitted: true},
		&FetchResponse{Partitions: []FetchResult{{Stable: 5, Aborted: []AbortedTxn{{7, 1, 4}}, Bytes: uint32(len(b)), Data: b}, {Stable: 6}}},
		&ListOffsetsRequest{ReadCommitted: true},
	} {
		back := blank(m)
		if err := DecodeBody(new(Reader), back, 1, m.AppendTo(nil, 1)); err != nil || !reflect.DeepEqual(back, m) {
			t.Errorf("decoded %+v (%v), want %+v", back, err, m)
		}
	}
}
