package ops

import (
	"fmt"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestGroupDescriptionNamesNoHiddenTopic(t *testing.T) {
	shared := wire.GroupDescription{
		Members: []wire.MemberDescription{{
			Topics: []string{"secret", "t"}, Partitions: []wire.GroupTopic{{Name: "secret"}},
			Metadata: []byte("secret"), Assignment: []byte("secret"),
		}},
		Rebalances: []wire.GroupRebalance{{Cause: "the partitions of topic secret changed"}},
	}
	before, resp := fmt.Sprint(shared), &wire.DescribeGroupResponse{GroupDescription: shared}
	err := Withhold(user(onG(wire.OpDescribe), onT(wire.OpDescribe)), nil, &wire.DescribeGroupRequest{Group: "g"}, resp)
	if err != nil || strings.Contains(string(resp.AppendTo(nil, 0)), "secret") || len(resp.Members[0].Topics) != 1 {
		t.Errorf("got %+v, %v; want only the topic t", resp, err)
	}
	if got := fmt.Sprint(shared); got != before {
		t.Errorf("the coordinator's copy is %s, want %s", got, before)
	}
}

func TestTxnCursorNamesNoHiddenID(t *testing.T) {
	page := &wire.ListTxnsResponse{Next: "secret"}
	for _, id := range []string{"mine", "secret"} {
		page.Txns = append(page.Txns, wire.TxnDescription{Producer: wire.TxnProducer{TxnID: id}})
	}
	if moveTxnCursor(user(), page) {
		t.Error("a page of hidden ids is not skipped")
	}
	if ok := moveTxnCursor(user(may(describe, txnID, "mine")), page); !ok || page.Next != "mine" {
		t.Errorf("got the cursor %q, %t; want mine", page.Next, ok)
	}
}
