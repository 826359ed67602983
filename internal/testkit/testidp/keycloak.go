package testidp

import (
	_ "embed"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

//go:embed keycloak.json
var keycloakRealm []byte

// StartKeycloak runs Keycloak on loopback, with the realm of keycloak.json, until the test ends.
// It skips the test unless TESTIDP_KEYCLOAK names an unpacked distribution, which it changes.
func StartKeycloak(t testing.TB) (issuer string) {
	dir := os.Getenv("TESTIDP_KEYCLOAK")
	if dir == "" {
		t.Skip("TESTIDP_KEYCLOAK is not set; see the suite \"keycloak\" of .ci/full")
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	imports := filepath.Join(dir, "data", "import")
	check(os.MkdirAll(imports, 0o700))
	check(os.WriteFile(filepath.Join(imports, "main-realm.json"), keycloakRealm, 0o600))
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	addr := ln.Addr().(*net.TCPAddr)
	ln.Close()

	cmd := exec.Command(filepath.Join(dir, "bin", "kc.sh"), "start-dev", "--import-realm", "--db=dev-mem",
		"--http-host=127.0.0.1", fmt.Sprint("--http-port=", addr.Port))
	cmd.Env = append(os.Environ(), "JAVA_OPTS_APPEND=-XX:TieredStopAtLevel=1") // it starts sooner
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	check(cmd.Start())
	ended := make(chan struct{})
	go func() {
		cmd.Wait()
		close(ended)
	}()
	t.Cleanup(func() {
		cmd.Process.Kill()
		<-ended
	})

	issuer = fmt.Sprintf("http://%s/realms/main", addr)
	web, late := http.Client{Timeout: 5 * time.Second}, time.After(5*time.Minute)
	for {
		resp, err := web.Get(issuer)
		if err == nil {
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return issuer
			}
			err = errors.New(resp.Status)
		}
		select {
		case <-ended:
			t.Fatal("Keycloak has ended")
		case <-late:
			t.Fatalf("Keycloak has not started: %v", err)
		case <-time.After(time.Second):
		}
	}
}
