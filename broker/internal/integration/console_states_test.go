package integration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func TestStateOfOneAmongManyWaitingKeys(t *testing.T) {
	testenv.Medium(t)
	u, st := newAPIUser(t, 3), state.State{Next: 40_000}
	id, err := u.admin.CreateTopic(t.Context(), client.TopicSpec{Name: "t", Partitions: 1})
	u.ok(id, err)
	for i := range wire.Offset(16_000) {
		st.Parked = append(st.Parked, state.ParkedKey{Key: uint64(i + 1), From: 20_000 + i, Records: 1, Waiting: true, Origin: i})
	}
	u.ok(nil, u.admin.SetGroupOffsets(t.Context(), "q", client.GroupOffset{Topic: "t"}))
	d, err := u.admin.DescribeGroup(t.Context(), "q")
	u.ok(d, err)
	conn, err := rpc.Dial(t.Context(), new(net.Dialer), u.nodes[d.Coordinator-1].listen, rpc.DialOptions{})
	u.ok(conn, err)
	defer conn.Close()
	o := wire.GroupOffset{ID: wire.PartitionID{Topic: id}, Epoch: wire.NoEpoch}
	o.Offset, o.Metadata = st.Encode()
	commit := &wire.OffsetCommitRequest{Group: "q", Offsets: []wire.GroupOffset{o}}
	u.ok(nil, conn.Do(t.Context(), commit, commit.API().NewResponse()))
	for _, n := range u.nodes {
		n.awaitText("/api/lookup/states?topic=t&group=q&record=0.20254.ff.0.-1.-1.-1.-", `{"states":[{"state":"behind_letter","behind":254}]}`)
	}
}

func TestTimelineNamesTheFilter(t *testing.T) {
	testenv.Medium(t)
	u, ctx := newAPIUser(t, 1), t.Context()
	u.ok(u.admin.CreateTopic(ctx, client.TopicSpec{Name: "t", Partitions: 1}))
	u.ok(nil, u.admin.Operator().AlterGroup(ctx, "q", client.GroupChange{Set: []wire.Setting{{Key: "share.filter", Value: "key=wanted"}}}))
	write := func() {
		u.write(client.Record{Topic: "t", Key: []byte("other")})
		u.write(client.Record{Topic: "t", Key: []byte("wanted")})
		u.ok(nil, u.producer.Flush(ctx))
	}
	write()
	o := client.HandlerOptions{Group: "q", Topics: []string{"t"}, Range: client.Range{To: client.End()}}
	u.ok(nil, u.admin.Handle(ctx, o, func(context.Context, client.Delivery) error { return nil }))
	write()
	for offset, want := range []string{"filtered", "accepted", "filtered", "not_yet"} {
		u.nodes[0].awaitText(fmt.Sprintf("/api/lookup/states?topic=t&group=q&record=0.%d.0.0.-1.-1.-1.-", offset), `"state":"`+want+`"`)
	}
	u.nodes[0].awaitText("/metrics", `teralog_share_group_filtered_total{group="q"} 1`)
}

func TestDiscardedLettersAreNotPassed(t *testing.T) {
	testenv.Medium(t)
	u, ctx := newAPIUser(t, 1), t.Context()
	u.ok(u.admin.CreateTopic(ctx, client.TopicSpec{Name: "t", Partitions: 1}))
	for range 5 {
		u.write(client.Record{Topic: "t"})
	}
	u.ok(nil, u.producer.Flush(ctx))
	o := client.HandlerOptions{Group: "g", Topics: []string{"t"}, Range: client.Range{To: client.End()}}
	u.ok(nil, u.admin.Handle(ctx, o, func(_ context.Context, d client.Delivery) error {
		if d.Offset == 0 {
			return nil
		}
		return client.Permanent(errors.New("declined"))
	}))
	discard := func(offset int) {
		u.ok(u.admin.Redrive(ctx, "g", client.RedriveOptions{Discard: true, Filter: func(l *client.DeadLetter) bool { return int(l.Offset) == offset }}))
	}
	const route = "/api/lookup/states?topic=t&group=g"
	f := func(offset int, appended time.Duration, want string) {
		t.Helper()
		u.nodes[0].awaitText(fmt.Sprintf("%s&record=0.%d.0.%d.-1.-1.-1.-", route, offset, time.Now().Add(appended).UnixMilli()), `"state":"`+want+`"`)
	}
	const earlier, later = -time.Hour, time.Hour

	discard(1)
	discard(3)
	f(0, earlier, "passed")
	f(1, earlier, "discarded")
	f(3, earlier, "discarded")
	u.nodes[0].awaitText(route+"&record=0.1.0.0.-1.-1.0.-", `"discarded"`) // its letter was found before the trim
	u.nodes[0].awaitText(route+"&record=0.2.0.0.-1.-1.99.-", `"dead_letter"`)

	// An older client commits its progress without metadata.
	start, err := u.admin.Offset(ctx, "_dlq.g", 0, client.Start())
	u.ok(nil, err)
	u.ok(nil, u.admin.SetGroupOffsets(ctx, "_dlq.g", client.GroupOffset{Topic: "_dlq.g", Offset: start.Offset}))
	f(1, earlier, "passed_or_discarded")
	f(0, later, "passed")
	discard(2)
	f(2, earlier, "discarded")
	f(1, earlier, "passed_or_discarded")
	f(0, later, "passed")

	start, err = u.admin.Offset(ctx, "_dlq.g", 0, client.Start())
	u.ok(nil, err)
	u.ok(u.admin.Trim(ctx, "_dlq.g", 0, start.Offset+1))
	f(4, later, "passed_or_discarded")

	u.nodes[0].awaitText(route+"&record=0.1", "expected PARTITION")
	u.nodes[0].awaitText(route+strings.Repeat("&record=0.0.0.0.-1.-1.-1.-", 101), "more than 100")
}
