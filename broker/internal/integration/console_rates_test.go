package integration

import (
	"fmt"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
)

// TestLowRates charts a record every five seconds on one broker, of which every seventh
// is timed, while an idle broker restarts.
func TestLowRates(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("a browser takes some seconds")
	}
	b := openTab(t, 1280, 900)
	b.open("http://" + newConsoleNode(t).http + "/#/topics")
	b.await(`document.querySelector("button.action:disabled").title.includes("no logins")`)
	var got struct {
		Rates, Labels []string
		Gaps          int
	}
	b.eval(`(async () => {
		const [{ Meter }, { amount }, { history }, { overview }] = await Promise.all(["rates", "dom", "brokers", "overview"].map((m) => import("/console/" + m + ".js")));
		const local = await (await fetch("/api/overview")).json(), meter = new Meter();
		const broker = (node, start, seconds, n) => ({ node, start, now: 1000 * seconds,
			counters: { records: n, requests: n, bytes_in: n, bytes_out: 0 }, latency: { bounds: [0.001], counts: [Math.floor(n / 7), Math.floor(n / 7)] } });
		const samples = Array.from({ length: 100 }, (_, s) =>
			({ t: 1000 * s, ...meter.add([broker(1, 1, s, Math.floor(s / 5)), s < 70 ? broker(2, 1, s, 900) : broker(2, 2, s - 70, 0)]) })).slice(40);
		history.splice(0, Infinity, ...samples);
		const page = overview();
		document.querySelector("main").replaceChildren(page.element);
		page.tick(local);
		return { rates: [...new Set(samples.map((s) => amount(s.records)))], gaps: samples.filter((s) => !s.latency).length,
			labels: [...document.querySelectorAll(".chart:last-child text")].map((e) => e.textContent) };
	})()`, &got)
	if want := "{[0.20] [0/s 0.05/s 0.1/s 0.15/s 0.2/s now −1 min] 0}"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}
