package client

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func TestMeasurementIsNotOverdueWithinItsWindow(t *testing.T) {
	bubble(t, nil, func(t *testing.T, b *fake) {
		const window = 10 * time.Second
		c := b.client(t, func(o *Options) { o.RequestTimeout = 2 * time.Second })
		b.intercept(func(call *rpc.Call) bool {
			if call.API != wire.APIManage {
				return false
			}
			time.AfterFunc(window, func() {
				if err := c.LastError(); err != nil {
					t.Error(err)
				}
				call.Reply(&wire.ManageResponse{Body: `{"connections":3}`})
			})
			return true
		})
		if got, err := c.Operator().Traffic(t.Context(), TrafficOptions{Window: window}); err != nil || got.Connections != 3 {
			t.Fatal(got, err)
		}
	})
}
