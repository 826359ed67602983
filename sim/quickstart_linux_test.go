package sim

import (
	"context"
	"net"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/testenv"
)

// TestQuickStart runs the page's sh blocks in one shell, on free ports. A text
// block is the exact output of the block before it.
func TestQuickStart(t *testing.T) {
	testenv.Long(t)
	if _, err := exec.LookPath("bash"); err != nil || testing.Short() {
		t.Skip("needs bash, builds the binary and starts three brokers")
	}
	const separator = "--end-of-block--\n"
	var script string
	var want []string
	for _, m := range markdownFence.FindAllStringSubmatch(readPage(t, "../docs/start/quickstart.md"), -1) {
		if m[1] == "text" {
			want[len(want)-1] = m[2]
		} else {
			script += m[2] + "echo " + separator
			want = append(want, "")
		}
	}
	if strings.Join(want, "") == "" {
		t.Fatal("the page shows no output to check")
	}

	got := strings.Split(runScript(t, script), separator)
	for i := range want {
		if want[i] != "" && got[i] != want[i] {
			t.Errorf("block %d printed\n%swant\n%s", i+1, got[i], want[i])
		}
	}
}

// runScript runs bash in the repository, on free ports, and returns its output.
func runScript(t *testing.T, script string) string {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-exo", "pipefail", "-c", withFreePorts(t, script))
	cmd.Dir = ".."
	cmd.Env = slices.DeleteFunc(cmd.Environ(), func(v string) bool { return strings.HasPrefix(v, "TERALOG_") })
	cmd.Env = append(cmd.Env, "TMPDIR="+t.TempDir(), "TERALOG_RESERVE=0", "TERALOG_DISK_REFUSE=100", "TERALOG_DISK_PROTECT=100")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.WaitDelay = time.Second
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // the brokers that the script left running
		t.Fatalf("%v\n%s\n%s", err, &stdout, &stderr)
	}
	return stdout.String()
}

// withFreePorts replaces each distinct loopback address in script with a free one.
func withFreePorts(t *testing.T, script string) string {
	address := regexp.MustCompile(`127\.0\.0\.1:\d+`)
	free := map[string]string{}
	for _, a := range address.FindAllString(script, -1) {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
		free[a] = ln.Addr().String()
	}
	return address.ReplaceAllStringFunc(script, func(a string) string { return free[a] })
}
