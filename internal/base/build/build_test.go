package build

import (
	"os"
	"regexp"
	"testing"
)

func TestFilesNameThisVersion(t *testing.T) {
	for file, pattern := range map[string]string{
		"CHANGELOG.md":                   `(?m)^## (\d\S+)`,
		"deploy/ansible/galaxy.yml":      `(?m)^version: (\S+)`,
		"deploy/helm/teralog/Chart.yaml": `(?m)^version: (\S+)\nappVersion: (\S+)`,
	} {
		text, err := os.ReadFile("../../../" + file)
		found := regexp.MustCompile(pattern).FindStringSubmatch(string(text))
		if found == nil || found[1] != Version() || found[len(found)-1] != Version() {
			t.Errorf("%s has %q (%v), want version %s", file, found, err, Version())
		}
	}
}
