package certdir

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"
)

func deployedFiles(d Dir, folder string) []byte {
	return append(must(os.ReadFile(d.Path(folder, CertFile))), must(os.ReadFile(d.Path(folder, CAFile)))...)
}

// TestCompareOrdersEveryPairOfCopies copies the directory after each step of renewals and of a change of the CA.
func TestCompareOrdersEveryPairOfCopies(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Hour, 2 * year} {
		d, at := newDir(t), now
		var copies []Dir
		for _, step := range []func(){
			func() {},
			func() { must(d.Renew(nil, at, year)) },
			func() { must(d.Renew(nil, at, year/2)) }, // later, but it expires sooner
			func() { must(d.AddCA(at.Add(time.Second))) },
			func() { must(d.Renew(nil, at, year)) },
			func() { must(d.RetireCA()) },
		} {
			at = at.Add(pause)
			step()
			copies = append(copies, Dir(t.TempDir()))
			wantError(t, os.CopyFS(string(copies[len(copies)-1]), os.DirFS(string(d))), "<nil>")
		}
		for i, folder := range copies {
			for j, host := range copies {
				differs, err := folder.Compare("node1", deployedFiles(host, "node1"), at)
				if (err != nil) != (i < j) || differs != (i > j) {
					t.Errorf("pause %v, folder of step %d, host of step %d: differs %t, %v", pause, i, j, differs, err)
				}
			}
		}
	}
}

func TestCompareReadsWhatAHostSends(t *testing.T) {
	d := newDir(t)
	cert, ca := string(must(os.ReadFile(d.Path("node1", CertFile)))), string(must(os.ReadFile(d.Path(CAFile))))
	for _, text := range []string{ca + cert, strings.TrimSpace(cert) + ca, "\uFEFF" + cert + "\uFEFF" + ca, strings.ReplaceAll(cert+ca, "\n", "\r\n")} {
		if differs, err := d.Compare("node1", []byte(text), now); differs || err != nil {
			t.Errorf("differs %t, %v:\n%s", differs, err, text)
		}
	}
	for _, text := range []string{"", cert, ca, cert + cert + ca, cert + ca[:100]} {
		if _, err := d.Compare("node1", []byte(text), now); !errors.Is(err, ErrNotDeployed) {
			t.Errorf("%v:\n%s", err, text)
		}
	}
	_, err := d.Compare("node1", deployedFiles(d, "clients/shop"), now)
	wantError(t, err, `the certificate of "shop"`)
}

func TestRenewalAfterEverythingHasExpired(t *testing.T) {
	d, late := newDir(t), now.Add(CALifetime+year)
	old := deployedFiles(d, "node1")
	must(d.AddCA(late))
	must(d.Renew(nil, late, year))
	must(d.RetireCA())
	if differs, err := d.Compare("node1", old, late); !differs || err != nil {
		t.Fatalf("differs %t, %v", differs, err)
	}
}
