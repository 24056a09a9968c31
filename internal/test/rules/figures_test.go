package rules

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

type metric struct {
	kind, help string
	labels     []string
}

// emitters are the functions of internal/daemon/node that emit a described metric, with the type that each gives it.
var emitters = map[string]string{"gauge": "gauge", "count": "counter", "timesMetric": "histogram"}

// declaredMetrics reads the metrics from the source, because a running node emits only those that apply to its services.
func declaredMetrics(t *testing.T) map[string]*metric {
	t.Helper()
	values, kinds := map[string]ast.Expr{}, map[string]string{} // by the name of a variable
	all := map[string]*metric{}
	text := func(e ast.Expr) string {
		s, err := strconv.Unquote(e.(*ast.BasicLit).Value)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	labels := func(e ast.Expr) (out []string) {
		if name, ok := e.(*ast.Ident); ok {
			e = values[name.Name]
		}
		if list, ok := e.(*ast.CompositeLit); ok {
			for _, l := range list.Elts {
				out = append(out, text(l))
			}
		}
		return out
	}
	constructor := regexp.MustCompile(`^New(Counter|Gauge|Histogram|Summary)(Vec|Func)?$`)
	for _, name := range trackedFiles(t) {
		if path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") {
			continue
		}
		source, err := os.ReadFile(root + name)
		if err != nil || !strings.Contains(string(source), "client_golang/prometheus") {
			continue
		}
		if path.Dir(name) != "internal/daemon/node" {
			t.Errorf("%s uses Prometheus, and the reference says that only nodes have metrics", name)
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.ValueSpec:
				for i, v := range n.Values {
					values[n.Names[i].Name] = v
				}
			case *ast.CallExpr:
				if kind := emitters[calledName(n)]; kind != "" {
					kinds[n.Args[0].(*ast.Ident).Name] = kind
				} else if m := constructor.FindStringSubmatch(calledName(n)); m != nil {
					options := map[string]ast.Expr{}
					for _, e := range n.Args[0].(*ast.CompositeLit).Elts {
						options[e.(*ast.KeyValueExpr).Key.(*ast.Ident).Name] = e.(*ast.KeyValueExpr).Value
					}
					one := &metric{kind: strings.ToLower(m[1]), help: text(options["Help"])}
					if m[2] == "Vec" {
						one.labels = labels(n.Args[1])
					}
					all[text(options["Name"])] = one
				}
			}
			return true
		})
	}
	for variable, value := range values {
		if call, ok := value.(*ast.CallExpr); ok && calledName(call) == "NewDesc" {
			if kinds[variable] == "" {
				t.Errorf("%s is described but never emitted", text(call.Args[0]))
			}
			all[text(call.Args[0])] = &metric{kind: kinds[variable], help: text(call.Args[1]), labels: labels(call.Args[2])}
		}
	}
	if len(all) < 40 {
		t.Fatalf("only %d metrics were found", len(all))
	}
	return all
}

func calledName(call *ast.CallExpr) string {
	switch f := call.Fun.(type) {
	case *ast.Ident:
		return f.Name
	case *ast.SelectorExpr:
		return f.Sel.Name
	}
	return ""
}

const metricsIntroduction = `# Metrics

Each node serves Prometheus metrics at ´/metrics´. A node reports only its own view, so scrape every node. A witness serves no metrics: use
´hanode_member_up{role="witness"}´ from the nodes. For the setup, see [Prometheus and Grafana](../guides/monitoring.md#prometheus-and-grafana).
The manual includes [alerting rules](../monitoring/alerts.yaml) and a [Grafana dashboard](../monitoring/grafana.json).

Metrics of volumes, memory regions and sites appear only for services that have them. For a service with two sites, only the site that owns it reports
´hanode_service_protected´. Each histogram has the usual ´_bucket´, ´_sum´ and ´_count´ series.

| Metric | Type | Labels | Meaning |
| --- | --- | --- | --- |
`

func TestTheMetricReferenceIsCurrent(t *testing.T) {
	all := declaredMetrics(t)
	var page strings.Builder
	page.WriteString(strings.ReplaceAll(metricsIntroduction, "´", "`"))
	for _, name := range slices.Sorted(maps.Keys(all)) {
		m, labels := all[name], "none"
		if len(m.labels) > 0 {
			labels = "`" + strings.Join(m.labels, "`, `") + "`"
		}
		fmt.Fprintf(&page, "| `%s` | %s | %s | %s |\n", name, m.kind, labels, m.help)
	}
	checkGenerated(t, "docs/reference/metrics.md", page.String())
}

// Every metric that the rules, the dashboard and the monitoring guide name is one that the daemon emits.
func TestEveryFigureThatTheDocumentsNameIsTold(t *testing.T) {
	all, named := declaredMetrics(t), 0
	for _, name := range trackedFiles(t) {
		if !strings.HasPrefix(name, "docs/monitoring/") && name != "docs/guides/monitoring.md" {
			continue
		}
		b, err := os.ReadFile(root + name)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`\bhanode_[a-z][a-z0-9_]*`).FindAllString(string(b), -1) {
			named++
			if all[strings.TrimSuffix(m, "_bucket")] == nil {
				t.Errorf("%s names %s, which is not a metric", name, m)
			}
		}
	}
	if named < 20 {
		t.Errorf("only %d metrics are named", named)
	}
}

// A healthy service must not hide one of the same name in another cluster.
func TestAlertingRulesKeepClustersApart(t *testing.T) {
	b, err := os.ReadFile(root + "docs/monitoring/alerts.yaml")
	groupings := regexp.MustCompile(`\bby \([^)]*\)`).FindAllString(string(b), -1)
	if err != nil || len(groupings) == 0 {
		t.Fatalf("no aggregation was found: %v", err)
	}
	for _, by := range groupings {
		if !strings.Contains(by, "cluster") && !strings.Contains(by, "instance") {
			t.Errorf("an aggregation %s merges clusters", by)
		}
	}
}
