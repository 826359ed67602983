package launch

import (
	"net"
	"testing"
)

func TestPortInUseIsReplaced(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if addr := Address(ln.Addr().(*net.TCPAddr).Port, 1); addr == ln.Addr().String() {
		t.Fatalf("got %s, which is in use", addr)
	}
}
