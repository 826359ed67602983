package longlink

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"testing"
)

func TestLinkHoldsManySmallWritesAndKeepsTheStream(t *testing.T) {
	sender, near := net.Pipe()
	far, receiver := net.Pipe()
	go new(Link).carry(near, far)
	stream := make([]byte, 3*windowBytes)
	rand.Read(stream)
	for i := range maxChunks { // a write that the link cannot hold would block
		sender.Write(stream[i : i+1])
	}
	go func() {
		defer sender.Close()
		sender.Write(stream[maxChunks:])
	}()
	if got, err := io.ReadAll(receiver); err != nil || !bytes.Equal(got, stream) {
		t.Errorf("got %d bytes and %v, which are not the %d sent", len(got), err, len(stream))
	}
}
