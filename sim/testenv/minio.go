package testenv

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The bucket and the account of the server that MinIO starts.
const (
	MinIOBucket   = "teralog"
	MinIOUser     = "teralog-test"
	MinIOPassword = "teralog-test-password"
)

// MinIO runs the program named by TERALOG_MINIO on loopback until the test ends,
// and returns its endpoint. Without the variable it skips the test.
func MinIO(t *testing.T) string {
	program := os.Getenv("TERALOG_MINIO")
	if program == "" {
		t.Skip("set TERALOG_MINIO to the minio program")
	}
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "data", MinIOBucket), 0o700); err != nil {
		t.Fatal(err)
	}
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	free.Close()
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	ctx, stop := context.WithCancel(context.Background())
	cmd := exec.CommandContext(ctx, program, "server", "--address", free.Addr().String(), filepath.Join(dir, "data"))
	cmd.Env = []string{"HOME=" + dir, "MINIO_ROOT_USER=" + MinIOUser, "MINIO_ROOT_PASSWORD=" + MinIOPassword, "MINIO_UPDATE=off", "MINIO_BROWSER=off"}
	cmd.Stdout, cmd.Stderr = log, log
	t.Cleanup(func() { stop(); cmd.Wait() })
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	endpoint := "http://" + free.Addr().String()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		text, _ := os.ReadFile(log.Name())
		if strings.Contains(string(text), endpoint) {
			return endpoint
		}
		if time.Now().After(deadline) {
			t.Fatalf("MinIO did not start:\n%s", text)
		}
	}
}
