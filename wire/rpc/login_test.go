package rpc

import (
	"fmt"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestOptionsHidePassword(t *testing.T) {
	o := DialOptions{Credentials: &wire.Credentials{Password: "canary"}}
	if strings.Contains(fmt.Sprintf("%v %#v %+v", o, o, *o.Credentials), "canary") {
		t.Error("credentials print their password")
	}
}
