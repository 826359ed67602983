package launch

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func startScript(t *testing.T, script string) *Process {
	p, err := Start(filepath.Join(t.TempDir(), "log"), exec.Command("/bin/sh", "-c", script))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Kill() })
	return p
}

func TestStopEndsASuspendedProcess(t *testing.T) {
	p := startScript(t, "echo teralog 1 ready: listen a:1, tls a:2, http a:3, data d; read line")
	if err := p.AwaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	if p.Addr != "a:1" || p.HTTP != "a:3" {
		t.Errorf("got the addresses %s and %s, want a:1 and a:3", p.Addr, p.HTTP)
	}
	if err := p.Suspend(); err != nil {
		t.Fatal(err)
	}
	if err := p.Stop(); err == nil || !strings.Contains(err.Error(), "terminated") {
		t.Errorf("Stop = %v, want the end by SIGTERM", err)
	}
}

func TestFailedStartQuotesTheLog(t *testing.T) {
	p := startScript(t, "echo starting >&2; echo no space >&2; exit 74")
	const want = "the broker did not become ready (exit status 74): no space"
	if err := p.AwaitReady(t.Context()); err == nil || err.Error() != want {
		t.Errorf("AwaitReady = %v, want %s", err, want)
	}
}
