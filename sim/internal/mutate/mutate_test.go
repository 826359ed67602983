package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/testenv"
)

func TestKillsAndSurvivors(t *testing.T) {
	testenv.Medium(t)
	testenv.Sequential(t)
	t.Chdir(t.TempDir())
	os.Mkdir("log", 0o700)
	for name, text := range map[string]string{
		"go.mod":  "module sample\ngo 1.27\n",
		"log.txt": "# accepted\nlog/log.go save: wait <-ready\n",
		"log/log.go": `package log
			type File interface{ Sync() error }
			func save(f File, ready chan bool, epoch, commit int) (int, error) {
				<-ready
				if f != nil && epoch < 2 {
					return 0, nil
				}
				return max(commit, 1), f.Sync()
			}`,
		"log/log_test.go": `package log
			import "testing"
			type file struct{ syncs int }
			func (f *file) Sync() error { f.syncs++; return nil }
			func TestSave(t *testing.T) {
				f, ready := new(file), make(chan bool)
				close(ready)
				save(f, ready, 1, 5)
				save(f, ready, 2, 5)
				if f.syncs != 1 {
					t.Fail()
				}
			}`,
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var out strings.Builder
	err := options{lists: ".", match: regexp.MustCompile(""), tests: "Test", workers: 1}.run("log", &out)
	const want = `killed	log/log.go save: guard f != nil && epoch < 2 is false	TestSave
killed	log/log.go save: guard epoch < 2 is true	TestSave
SURVIVED	log/log.go save: guard max without commit	line 8, reached by 1 tests
SURVIVED	log/log.go save: error f.Sync	line 8, reached by 0 tests
killed	log/log.go save: sync f.Sync	TestSave
log: 3 of 6 mutants killed
`
	if out.String() != want || err == nil || !strings.HasPrefix(err.Error(), "2 survivors") {
		t.Errorf("got %v after\n%s", err, &out)
	}
}

func TestSlowMachineKillsNoMutant(t *testing.T) {
	s := &suite{scratch: t.TempDir()}
	slow := &test{binary: "true", elapsed: -time.Hour} // the first limit has passed before the test starts
	if failed, err := s.fails(slow, mutant{id: 1}); failed || err != nil {
		t.Errorf("killed: %t, %v", failed, err)
	}
}
