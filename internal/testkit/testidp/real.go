package testidp

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// A Real provider is a process with npm's oidc-provider. Its clients "go", "franz", "java" and
// "kcat" get tokens with the role "team". Its login form takes any user, with that role too.
type Real struct {
	Issuer string

	t       testing.TB
	input   io.Writer
	replies *bufio.Reader
}

// StartReal runs a provider on loopback until the test ends. It skips the test unless
// TESTIDP_DIR names a copy of the folder "real" in which `npm ci` has run.
// callback is the console's redirect URI.
func StartReal(t testing.TB, lifetime time.Duration, callback string) *Real {
	dir := os.Getenv("TESTIDP_DIR")
	if dir == "" {
		t.Skip("TESTIDP_DIR is not set; see the suite \"services\" of .ci/full")
	}
	cmd := exec.Command("node", "provider.mjs", fmt.Sprint(lifetime.Seconds()), Audience, Secret, callback)
	cmd.Dir, cmd.Stderr = dir, t.Output()
	input, _ := cmd.StdinPipe() // these fail only if Start does
	output, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	p := &Real{t: t, input: input, replies: bufio.NewReader(output)}
	p.Issuer = p.ask("issuer")
	return p
}

func (p *Real) ask(command string) string {
	fmt.Fprintln(p.input, command)
	for {
		line, err := p.replies.ReadString('\n')
		if err != nil {
			p.t.Fatalf("the provider has ended: %v", err)
		}
		if reply, ok := strings.CutPrefix(line, "reply "); ok { // the library prints notices too
			return strings.TrimSpace(reply)
		}
	}
}

// Rotate signs with a new key from now on, and withdraws all others but the last.
func (p *Real) Rotate() { p.ask("rotate") }

// Issued counts the access tokens that a client has got with the newest key.
func (p *Real) Issued(client string) (n int) {
	fmt.Sscan(p.ask("issued "+client), &n)
	return n
}
