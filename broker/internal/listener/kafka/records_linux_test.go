package kafka

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

type countedFile struct {
	*os.File
	reads, bytes int
}

func (f *countedFile) SysFd() uintptr { return f.Fd() }

func (f *countedFile) ReadAt(p []byte, off int64) (int, error) {
	f.reads, f.bytes = f.reads+1, f.bytes+len(p)
	return f.File.ReadAt(p, off)
}

// sendBatches sends large (L), small (s) and empty (e) batches from a file through
// a socket, and compares what arrives.
func sendBatches(t *testing.T, kinds string, memory int64) *countedFile {
	ok := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", kinds, err)
		}
	}
	var stored, want []byte
	for i, kind := range kinds {
		b := wire.EmptyBatch(wire.PartitionID{Topic: wire.FirstUserTopic}, 0, 1, 0, 0)
		if kind != 'e' {
			builder := wire.NewBuilder(wire.BuilderOptions{Topic: wire.FirstUserTopic})
			builder.Add(1, nil, bytes.Repeat([]byte{byte(i)}, map[rune]int{'s': 1000, 'L': 40_000}[kind]+i), nil)
			buf, err := builder.Build()
			ok(err)
			b = buf.B
		}
		if stored = append(stored, b...); kind != 'e' || want == nil && i == len(kinds)-1 {
			want = append(b.AppendKafkaHeader(want), b[wire.HeaderSize:]...)
		}
	}
	name := filepath.Join(t.TempDir(), "log")
	ok(os.WriteFile(name, stored, 0o600))
	file, err := os.Open(name)
	ok(err)
	defer file.Close()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	ok(err)
	defer ln.Close()
	client, err := net.Dial("tcp", ln.Addr().String())
	ok(err)
	defer client.Close()
	socket, err := ln.Accept()
	ok(err)

	counted := &countedFile{File: file}
	c := &frameWriter{socket: transport.NewSocket(socket, ioTimeout)}
	s := &recordSet{file: wire.FileRange{R: counted, Len: int64(len(stored))}}
	ok(s.load(mem.NewBudget(memory), mem.NewPool("test"), true))
	c.encoder.Splices = []int{0}
	sent := make(chan error, 1)
	go func() {
		defer socket.Close()
		sent <- c.send([]*recordSet{s})
	}()
	got, err := io.ReadAll(client)
	ok(err)
	ok(<-sent)
	if !bytes.Equal(got, want) || s.size != int64(len(want)) {
		t.Fatalf("%s: announced %d bytes and sent %d, want %d; equal: %t", kinds, s.size, len(got), len(want), bytes.Equal(got, want))
	}
	return counted
}

func TestFetchCopiesOnlySmallBatches(t *testing.T) {
	f := func(kinds string, maxReads, maxBytes int) {
		t.Helper()
		if file := sendBatches(t, kinds, 1<<30); file.reads > maxReads || file.bytes > maxBytes {
			t.Errorf("%.20s: %d reads of %d bytes", kinds, file.reads, file.bytes)
		}
	}

	f("LLLL", 4, 4*wire.HeaderSize)
	f("sLLsLL", 8, 3000)
	f(strings.Repeat("s", 500), 10, 700_000)
}

func TestFetchSendsAnyMixOfBatches(t *testing.T) {
	sendBatches(t, strings.Repeat("e", 1000), 1<<30)
	sendBatches(t, strings.Repeat("e", 1000), 0)
	rnd := rand.New(rand.NewPCG(1, 1))
	for range 50 {
		var kinds string
		for range 1 + rnd.IntN(5) {
			kinds += strings.Repeat(string("Lse"[rnd.IntN(3)]), 1+rnd.IntN(3)*rnd.IntN(10))
		}
		sendBatches(t, kinds, 1<<30)
		sendBatches(t, kinds, 0)
	}
}
