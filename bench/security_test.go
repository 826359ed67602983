package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/bench/internal/scored"
	"github.com/teralog/teralog/internal/harness/launch"
	"github.com/teralog/teralog/sim/testenv"
)

func TestSecurityCommand(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("starts two broker processes")
	}
	dir := t.TempDir()
	var out bytes.Buffer
	err := Run(t.Context(), []string{"security", "--acls", "300", "--rounds", "1", "--volume", "8MiB", "--dir", dir, "-ojson"}, StartChild, nil, &out, io.Discard)
	var got struct{ Figures []scored.Score }
	if err != nil || json.Unmarshal(out.Bytes(), &got) != nil || len(got.Figures) != 1 || !strings.Contains(got.Figures[0].Note, "300 ACLs") {
		t.Fatalf("%v: %s", err, &out)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Fatalf("left behind: %v", left)
	}
}

// manualScript surrounds the manual's two blocks with a wait and with checks.
const manualScript = `trap 'status=$?; set +e; kill -9 $(jobs -p); wait; [ $status = 0 ] || tail node?.log; exit $status' EXIT
: > ready
{
%s
} >> ready
until [ $(grep -c ready: ready) = 3 ]; do [ $(jobs -rp | wc -l) = 3 ]; sleep 0.1; done
%s
openssl verify -x509_strict -CAfile ca.crt node1.crt
refused() { status=0; "$@" || status=$?; [ $status = 5 ]; }
[ "$(teralog consume orders --until-end -o raw)" = hello ]
refused teralog consume orders --until-end --auth-user shop --auth-password-file shop.password
refused teralog topic create other --auth-user admin --auth-password-file shop.password
`

// TestSecurityManual runs the commands of docs/secure/security.md, on free ports.
func TestSecurityManual(t *testing.T) {
	binary := os.Getenv("TERALOG_TEST_BINARY")
	if binary == "" {
		t.Skip("set TERALOG_TEST_BINARY to the absolute path of teralog; needs bash and OpenSSL 3")
	}
	page, err := os.ReadFile("../docs/secure/security.md")
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllSubmatch(page, 2)
	if len(blocks) != 2 {
		t.Fatalf("%d shell blocks, %v", len(blocks), err)
	}
	dir := t.TempDir()
	if err := os.Symlink(binary, filepath.Join(dir, "teralog")); err != nil {
		t.Fatal(err)
	}
	var ports string
	for _, first := range []int{7440, 7450, 7480} {
		for n := 1; n <= 3; n++ {
			_, free, _ := strings.Cut(launch.Address(0, n), ":")
			ports += fmt.Sprintf("port[%d]=%s\n", first+n, free)
		}
	}
	script := regexp.MustCompile(`localhost:([\d$n]+)`).ReplaceAllString(fmt.Sprintf(manualScript, blocks[0][1], blocks[1][1]), "localhost:$${port[$1]}")
	script = strings.Replace(script, "teralog serve", "teralog serve --reserve 0", 1)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	shell := exec.CommandContext(ctx, "bash", "-euc", ports+script)
	shell.Dir, shell.Env = dir, []string{"HOME=" + dir, "PATH=" + dir + ":" + os.Getenv("PATH")}
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	shell.Cancel = func() error { return syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) }
	if out, err := shell.CombinedOutput(); err != nil || !bytes.Contains(out, []byte("quota.set")) {
		t.Fatalf("%v: %s", err, out)
	}
}
