package loadgen

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/teralogtest"
)

func TestTimedEvery(t *testing.T) {
	f := func(l Load, want int64) {
		t.Helper()
		if got := l.TimedEvery(); got != want {
			t.Fatalf("%+v: one in %d is timed, want %d", l, got, want)
		}
	}
	f(Load{Size: 99, Batch: 64 << 10}, 163)
	f(Load{Size: 99, Batch: 1 << 20}, 163)
	f(Load{Size: 99, Batch: 1 << 10}, 3)
	f(Load{Size: 16 << 10, Batch: 64 << 10}, 1)
	f(Load{Size: 1, Batch: 64 << 10, Rate: 100_000, producers: 1}, 1)
	f(Load{Size: 1, Batch: 64 << 10, Rate: 1_000_000, producers: 1}, 11)
	f(Load{Size: 1, Batch: 64 << 10, Rate: 1_000_000, producers: 5}, 3)
	f(Load{Size: 1, Batch: 64 << 10, one: true}, 1)
}

func TestTogether(t *testing.T) {
	f := func(size, batch int64, want int) {
		t.Helper()
		l := &Load{Size: size, Batch: batch, producers: 1}
		if got := len(newProducer(nil, l, pace{}, nil, nil).group); got != want {
			t.Errorf("records of %d in batches of %d: %d a call, want %d", size, batch, got, want)
		}
	}
	f(127, 4<<10, 32)
	f(127, 16<<10, 128)
	f(127, 1<<20, 128)
	f(1, 1<<20, maxGroup)
	f(1<<20, 64<<10, 1)
}

func TestWindow(t *testing.T) {
	f := func(l Load, want int64) {
		t.Helper()
		if got := l.Window(); got != want {
			t.Fatalf("%+v: window %d, want %d", l, got, want)
		}
	}
	f(Load{buffer: 7, Size: 1, Batch: 1024}, 7)
	f(Load{Size: 1016, Batch: 1024}, 8*1048)
	f(Load{Size: 10_000, Batch: 1024}, 8*10_032) // a record of its own in each batch
	f(Load{Size: 1008, Batch: 1024, Keys: 1, Partitions: 3}, 8*1048)
	f(Load{Size: 1008, Batch: 1024, Keys: 1, Partitions: 30}, 60*1048)
	f(Load{Size: 1008, Batch: 64 << 10, Keys: 1, Partitions: 10_000}, 64<<20)
	f(Load{Size: 1016, Batch: 1024, Rate: 1}, 64<<20)
	f(Load{buffer: 7, Size: 1, Batch: 1024, Rate: 1}, 7)
}

func TestHeaders(t *testing.T) {
	l := Load{Size: 100, Keys: 1, Headers: true, Batch: 4 << 10, producers: 1}
	for _, r := range newProducer(nil, &l, pace{}, nil, nil).group {
		if len(r.Headers) != 2 {
			t.Fatalf("headers %q", r.Headers)
		}
	}
}

func TestKeyTable(t *testing.T) {
	l := Load{Keys: 10_000}
	seen := map[string]bool{}
	for _, k := range l.keyTable() {
		if len(k) != KeyLen || seen[string(k)] {
			t.Fatalf("key %q", k)
		}
		seen[string(k)] = true
	}
	if len(seen) != 10_000 {
		t.Fatal(len(seen))
	}
}

// TestResident counts the pages of the end of a file.
func TestResident(t *testing.T) {
	page := int64(os.Getpagesize())
	name := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(name, make([]byte, 10*page+1), 0o644); err != nil {
		t.Fatal(err)
	}
	f := func(n, pages int64) {
		t.Helper()
		got, resident, err := host.ResidentTail(name, n)
		if err != nil || got != pages || resident < 0 || resident > got {
			t.Fatalf("%d of %d pages of the last %d bytes are resident: %v", resident, got, n, err)
		}
	}
	f(1, 1)
	f(2, 2) // a byte of the last page and one of the page before
	f(100*page, 11)
	g := func(but, kept int64) {
		t.Helper()
		if got, err := host.EvictFile(name, but); err != nil || got != kept {
			t.Fatalf("all but %d bytes forgotten: %d kept, %v", but, got, err)
		}
	}
	g(100*page, 10*page+1)
	g(3*page, 3*page)
	g(0, 0)
	f(0, 0)
	if _, _, err := host.ResidentTail(filepath.Join(t.TempDir(), "none"), 1); err == nil {
		t.Fatal("residency of no file")
	}
}

func TestProcess(t *testing.T) {
	before, err := host.CPUTime(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	for after := before; after == before; {
		if after, err = host.CPUTime(os.Getpid()); err != nil {
			t.Fatal(err)
		}
	}
	all, anonymous, err := ResidentBytes(os.Getpid())
	if err != nil || anonymous <= 0 || all < anonymous {
		t.Fatalf("%d bytes resident, %d anonymous: %v", all, anonymous, err)
	}
	if _, err := host.CPUTime(1 << 22); err == nil { // above what the kernel gives out
		t.Fatal("CPU time of no process")
	}
}

func TestDialerFor(t *testing.T) {
	f := func(addr string, i int, want string) {
		t.Helper()
		got := "<nil>"
		if d := dialerFor(addr, i).(*net.Dialer); d.LocalAddr != nil {
			got = d.LocalAddr.String()
		}
		if got != want {
			t.Fatalf("connection %d to %s from %s, want %s", i, addr, got, want)
		}
	}
	f("127.0.0.1:1", portsEach-1, "<nil>")
	f("127.0.0.1:1", portsEach, "127.0.0.2:0")
	f("127.0.0.1:1", 2*portsEach, "127.0.0.3:0")
	f("10.1.2.3:1", portsEach, "<nil>")
	f("broker.example:1", portsEach, "<nil>")
}

func TestDisplay(t *testing.T) {
	var b strings.Builder
	d := &Display{w: &b, live: true}
	d.Bar("x", 0.5)
	d.Say("line")
	d.Clear()
	if want := "\r\x1b[K[####################....................]  50 % x\r\x1b[Kline\n\r\x1b[K"; b.String() != want {
		t.Fatalf("%q", b.String())
	}
	b.Reset()
	d = NewDisplay(&b, false)
	d.Bar("x", 1)
	d.Say("%d", 1)
	d.Clear()
	if b.String() != "1\n" {
		t.Fatalf("%q", b.String())
	}
	i := Interval{At: 3, Seconds: 2, Records: 2000, Bytes: 4e6, BrokerCPU: 0.5, ClientCPU: 1, P50: 10, P99: 2000, Max: 3e6}
	if want := "   3.0 s        1,000 records/s      2.0 MB/s   P50     10 µs  P99   2.00 ms  max    3.00 s   client 1.00 cores  broker 0.50"; i.String() != want {
		t.Fatalf("%q", i.String())
	}
	if done := (span{duration: time.Second}).done(time.Second/2, 7); fmt.Sprint(done, span{records: 10}.done(0, 20)) != "0.5 1" {
		t.Fatal(done)
	}
}

// TestShortRead has a reader find fewer records than there should be.
func TestShortRead(t *testing.T) {
	server := teralogtest.Start(t, teralogtest.Brokers(1)).Servers()[0]
	l := NewLoad("consume")
	l.server, l.backlog, l.Size = server, 1000, 10
	tg, err := l.Open(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer tg.Close()
	if err := tg.Prepare(t.Context(), l); err != nil {
		t.Fatal(err)
	}
	n, err := tg.fill(t.Context(), l, NewDisplay(io.Discard, true))
	if err != nil || n != 100 {
		t.Fatal(n, err)
	}
	f := func(held int64, want string) {
		t.Helper()
		rs, err := openReaders(t.Context(), tg, l, client.Range{To: client.End()})
		if err != nil {
			t.Fatal(err)
		}
		defer closeReaders(rs)
		rs[0].held = held
		err = readAll(t.Context(), rs, newMeter(), span{records: 1000})
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Fatalf("holding %d: %v, want %q", held, err, want)
		}
	}
	f(100, "")
	f(101, "100 records were read to the end")
}
