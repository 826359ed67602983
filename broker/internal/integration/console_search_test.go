package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// What a page shows, a field takes: times, although the browser is in Berlin, and offsets with commas.
func TestConsoleTakesWhatItShows(t *testing.T) {
	testenv.Medium(t)
	v := openDesk(t)
	v.ok(v.admin.CreateTopic(t.Context(), client.TopicSpec{Name: "orders"}))
	start := time.Date(2020, 7, 1, 10, 0, 0, 250e6, time.UTC)
	v.fill("orders", 1300, func(i int) client.Record {
		return client.Record{Key: []byte("k"), Value: fmt.Append(nil, "v", i), Time: start.Add(time.Duration(i) * time.Minute)}
	})
	v.ok(nil, v.admin.SetGroupOffsets(t.Context(), "pay", client.GroupOffset{Topic: "orders"}))
	v.await(`new Date(2020, 6).getTimezoneOffset() === -120`)

	v.visit("records?topic=orders&offset=30", "v30 ")
	shown := v.text(`row(30).querySelector("time").textContent`)
	if shown != "2020-07-01 10:30:00.250 UTC" {
		t.Errorf("the record's time is shown as %q", shown)
	}
	v.enter("[name=offset]", "1,200")
	v.click("Show")
	v.sees("offsets 1200 to ")
	v.enter("[name=offset]", "no number") // blocks nothing once it is hidden
	v.choose("at", "oldest")
	v.click("Show")
	v.sees("offsets 0 to ")
	v.choose("at", "time")
	v.enter("[name=time]", shown)
	v.click("Show")
	v.sees("offsets 30 to .*from " + shown)
	v.look("records-at-time")

	v.visit("groups/pay", "orders/0")
	v.click("Move offsets")
	v.preview("to", "1,200")
	v.sees("skip 1200")
	v.preview("to", "2020-07-01 10:45")
	v.sees("to 2020-07-01 10:45:00.000 UTC, to repeat 0 records and skip 45")
	v.preview("to", shown)
	v.confirm("to "+shown+", to repeat 0 records and skip 30", "Move", "Moved 1 offset")

	v.visit("timeline?topic=orders&key=k&to=2020-07-01+10:30", "0 records before 2020-07-01 10:30:00.000 UTC")
	v.visit("timeline?topic=orders&key=k", "v0 pay: passed, perhaps skipped .*v30 pay: not yet")
	v.await(`!front().querySelector(".pill.good")`)

	v.visit("overview", `\d{4}-\d\d-\d\d \S+ UTC node 1 topic_created`)
	v.sees(`^(?!.*\d\d:\d\d:\d\d(?!\.\d{3} UTC|[.\d]*Z))`)
}

func TestConsoleSearches(t *testing.T) {
	testenv.Medium(t)
	v := openDesk(t)
	id, err := v.admin.CreateTopic(t.Context(), client.TopicSpec{Name: "Shop", Partitions: 3})
	v.ok(id, err)
	now := time.Now().UnixMilli()
	v.fill("Shop", 200, func(i int) client.Record {
		if i < 100 {
			return client.Record{Key: []byte("a"), Value: fmt.Append(nil, "fresh", i), Time: time.UnixMilli(now - 1000 + int64(i))}
		}
		return client.Record{Partition: int32(1 + i%2), Key: []byte("b"), Value: fmt.Appendf(nil, `{"item":"blue kettle %d"}`, i), Time: time.UnixMilli(now - 1e7 + int64(i))}
	})

	v.visit("records?topic=Shop", "^(?!.*kettle).* 50 shown.* fresh99 .* fresh50$")
	v.look("records-newest")
	v.click("Continue →")
	v.sees("^(?!.*kettle).* 50 shown.* fresh49 .* fresh0$")
	v.enter("[name=filter]", "kettle 107")
	v.click("Show")
	v.sees("1 shown.*blue kettle 107")
	v.visit("records?topic=Shop&value=*kettle+108*", "1 shown.*blue kettle 108")

	// A page that follows the log keeps to the search that was shown.
	for i, page := range []string{"records?topic=Shop", "records?topic=Shop&partition=0", "records?topic=Shop&partition=0&key=a"} {
		v.visit(page, "follow the newest.*fresh99")
		v.enter("[name=key]", "nobody")
		v.enter("[name=topic]", "none")
		v.fill("Shop", 1, func(int) client.Record { return client.Record{Key: []byte("a"), Value: fmt.Append(nil, "later", i)} })
		v.sees(fmt.Sprintf("^(?!.*(no topic|offset is)).*later%d .*fresh99", i))
	}

	v.visit("timeline", "Give a topic")
	v.enter("[name=topic]", "sh")
	v.await(`field.list.options[0].value === "Shop"`)

	v.visit("topics", "Shop")
	v.eval(`document.querySelector(".skip").focus()`, nil)
	v.press("Enter", 13)
	v.await(`document.activeElement.id === "main" && location.hash === "#/topics"`)
	v.enter("[type=search]", "zzz")
	v.sees("^(?!.*No topics).*Nothing matches the search")
	v.enter("[type=search]", "sHOP")
	v.sees("Shop 3 ")

	v.visit("topics/Shop", "Produce Alter")
	v.ok(nil, v.admin.DeleteTopic(t.Context(), id))
	v.sees(`^Topics / Shop there is no topic "Shop"$`)
}

func TestConsolePagesLongLists(t *testing.T) {
	testenv.Medium(t)
	v, ctx := openDesk(t), t.Context()
	long := strings.Repeat("w", 180)
	v.ok(v.admin.CreateTopic(ctx, client.TopicSpec{Name: long, Partitions: 3}))
	p, err := v.admin.NewProducer(client.ProducerOptions{})
	v.ok(p, err)
	var delayed []client.DelayedRecord
	for i := 1; i <= 160; i++ {
		delayed = append(delayed, client.DelayedRecord{Topic: long, Key: fmt.Append(nil, "cart-", i), Value: []byte(long), After: time.Hour + time.Duration(i)*time.Minute})
	}
	v.ok(p.ScheduleAll(ctx, delayed))
	for i := range 60 {
		group := fmt.Sprintf("team-%02d", i)
		v.ok(nil, v.admin.SetGroupOffsets(ctx, group, client.GroupOffset{Topic: long}))
		v.ok(v.admin.CreateTopic(ctx, client.TopicSpec{Name: wire.DeadLetterTopic(group)}))
	}

	v.visit("delays", "cart-1 .*cart-100 .*100 of 160 shown")
	v.follow("Next →", "^(?!.*cart-100 ).*cart-101 .*cart-160 ")
	v.look("delays-long")
	v.clickIn("cart-151", "Cancel")
	v.confirm("with the key cart-151 .*due at .* UTC", "Cancel the record", "cancelled")
	v.sees("^(?!.*cart-151).*cart-101 .*59 of 159 shown")
	v.visit("delays/"+long+"?filter=cart-152", "cart-152")
	v.look("delays-filtered-long")
	v.visit("timeline?topic="+long+"&key=cart-152", "complete.*Pending delays .*cart-152")
	v.look("timeline-long")
	v.click("Cancel")
	v.confirm("with the key cart-152", "Cancel the record", "cancelled")
	v.sees("complete.*Pending delays [^0-9]*None found")

	// The broker pages the groups, and the page itself the others.
	for _, page := range []string{"groups", "dead-letters", "topics/" + long} {
		v.visit(page, "^(?!.*team-50).*team-49 .*1 to 50 of 60")
		v.look("list-" + strings.Split(page, "/")[0])
		v.click("Next →")
		v.sees("^(?!.*team-49).*team-59 .*51 to 60 of 60")
		v.enter("[type=search]", "TEAM-07")
		v.sees("^(?!.*team-5).*team-07 ")
	}
	v.visit("topics", long)
	v.look("topics-long")
	v.visit("groups/team-07", long)
	v.look("group-long")
}
