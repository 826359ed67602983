package broker

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func TestFetchSession(t *testing.T) {
	bubble(t, func(t *testing.T, l *live, _ *vfs.MemFS, network *rpc.MemNet) {
		c := dial(t, network, "broker:1")
		defer c.Close()
		id := createOn(t, c, "t", 3)
		write := func(p int32) { sendOn(t, c, batchOf(t, wire.BuilderOptions{Topic: id, Partition: p}, "v")) }
		f := func(sequence uint32, meanwhile func(), want string, positions ...wire.FetchPartition) {
			t.Helper()
			var resp wire.FetchResponse
			done := goOn(c, &wire.FetchRequest{Replica: wire.NoNode, MaxWaitMillis: 1000, MinBytes: 1, MaxBytes: 1 << 20, Session: sequence, Partitions: positions}, &resp)
			if synctest.Wait(); meanwhile != nil {
				meanwhile()
			}
			got := wire.CodeOf(<-done).Error()
			for _, r := range resp.Partitions {
				got += fmt.Sprintf(" %d:%d", r.Partition, r.Next)
			}
			if got != want {
				t.Fatalf("request %d: %q, want %q", sequence, got, want)
			}
		}
		f(2, nil, "CONFLICT")
		f(1, nil, "OK 0:0 1:0 2:0", position(id, 0, 0), position(id, 1, 0), position(id, 2, 0))
		f(2, nil, "OK")
		f(3, func() { write(1) }, "OK 1:1")
		write(1) // has left the session
		write(2)
		f(4, nil, "OK 2:1")
		write(0)
		f(5, nil, "OK 0:1", position(id, 0, 1)) // replaces the changed position
		f(7, nil, "CONFLICT")
		c.Close()
		synctest.Wait()
		if n := valueOf(t, scraped(t, l.b), "teralog_fetch_session_partitions", ""); n != 0 {
			t.Fatalf("%v slots outlive the connection", n)
		}
	})
}
