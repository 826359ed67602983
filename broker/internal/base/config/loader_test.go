package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestStripComment(t *testing.T) {
	for line, want := range map[string]string{
		" \t# all":             "",
		`# a = "b"`:            "",
		"a = /a#1 # first":     "a = /a#1",
		"a = /a\t#b":           "a = /a",
		`a = "/a #1" # first`:  `a = "/a #1"`,
		`a = /it's # isn't it`: `a = /it's`,
	} {
		if got := stripComment(line); got != want {
			t.Errorf("%q gives %q, want %q", line, got, want)
		}
	}
}

func TestSecretsStayHidden(t *testing.T) {
	l := Loader{{Name: "password", Secret: true, Set: func(value, _ string) error {
		if value != "canary" {
			return fmt.Errorf("%q is wrong", value)
		}
		return nil
	}}}
	read := func(text string) error { return l.Read("t.conf", strings.NewReader(text)) }
	if err := read("password = canary"); err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{
		read("password = canary2"), read("password canary"), read("password = canary\npassword = canary"),
		l.ReadEnv([]string{"TERALOG_PASSWORD=canary"}), l.Load(map[string]string{"password": "canary"}, nil),
	} {
		if err == nil || strings.Contains(err.Error(), "canary") || !strings.Contains(strings.ToLower(err.Error()), "password") {
			t.Error(err)
		}
	}
}
