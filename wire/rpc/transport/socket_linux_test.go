package transport

import (
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"golang.org/x/sys/unix"
)

// tcpPair returns both ends of a connection, closed when the test ends.
func tcpPair(t *testing.T) (near, far net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if near, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close() })
	if far, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { far.Close() })
	return near, far
}

func TestSocketEnded(t *testing.T) {
	near, far := tcpPair(t)
	s := NewSocket(near, time.Second)
	near.SetReadDeadline(time.Unix(1, 0)) // a deadline that is over changes nothing
	f := func(want bool) {
		t.Helper()
		if s.Ended() != want {
			t.Errorf("ended() = %v", !want)
		}
	}

	f(false)
	far.Write([]byte{1})
	f(false)
	far.Close()
	f(false) // a byte is left
	near.SetReadDeadline(time.Time{})
	io.ReadFull(near, make([]byte, 1))
	near.Read(make([]byte, 1)) // waits for the end to arrive
	f(true)
	near.Close()
	f(true)
}

func lowWaterMark(t *testing.T, fd uintptr) int {
	mark, err := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVLOWAT)
	if err != nil {
		t.Error(err)
	}
	return mark
}

// TestLowWaterMark expects the mark to rise within a large frame, and to be 1 again
// for a small one.
func TestLowWaterMark(t *testing.T) {
	near, far := tcpPair(t)
	var r FrameReader
	r.Init(NewSocket(near, time.Minute), mem.NewPool("test"))
	highest := 0
	r.onRead = func(fd uintptr) bool {
		done := r.tryRead(fd)
		highest = max(highest, lowWaterMark(t, fd))
		return done
	}
	go far.Write(frameOf(3<<20, 1))
	var marks []int
	err := readFrames(&r, 3<<20, func([]byte) {
		marks = append(marks, highest)
		highest = 0
		if len(marks) == 1 {
			far.Write(frameOf(100, 2))
			far.Close()
		}
	})
	if err != io.EOF || !slices.Equal(marks, []int{maxLowat, 1}) {
		t.Errorf("highest marks %v, %v", marks, err)
	}
}
