package api

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Command is an operation with its request. Messages render their command lines from it.
type Command struct {
	Op      *Operation
	Request any // of type Op.Request
}

// Command returns the operation with a request. It must have an entry in syntaxes.
func (o Op[R, A]) Command(r R) Command { return Command{o.Operation, r} }

// Harm ranks commands by the worst that they can do.
type Harm int

const (
	HarmNone       Harm = iota
	HarmInterrupts      // clients are interrupted
	HarmLoses           // the service may continue without acknowledged writes
	HarmSplitBrain      // in addition, a false declaration causes split brain
	HarmPermanent       // data or a member is given up permanently
)

// syntax is the command line of an operation, or of one of its actions.
type syntax struct {
	op     *Operation
	action string
	line   string // without the options. {key} stands for the field of the request with that JSON key
	harm   Harm
}

func syntaxes() []syntax {
	return []syntax{
		{OpResume.Operation, "", "resume {service}", HarmNone},
		{OpUndrain.Operation, "", "member undrain {name}", HarmNone},
		{OpService.Operation, ActionStart, "service start {service}", HarmNone},
		{OpService.Operation, ActionClear, "service clear {service}", HarmNone},
		{OpService.Operation, ActionAllow, "service avoid {service} --clear", HarmNone},
		{OpService.Operation, ActionRestart, "service restart {service}", HarmInterrupts},
		{OpApprove.Operation, "", "approve {service}", HarmInterrupts},
		{OpFailover.Operation, "", "failover {service}", HarmInterrupts},
		{OpSwitchover.Operation, "", "switchover {service}", HarmInterrupts},
		{OpDrain.Operation, "", "member drain {name}", HarmInterrupts},
		{OpSiteSwitchover.Operation, "", "site switchover {service}", HarmInterrupts},
		{OpForce.Operation, "", "force {service}", HarmLoses},
		{OpSiteFailover.Operation, "", "site failover {service}", HarmLoses},
		{OpVolume.Operation, VolumeResync, "volume resync {service}", HarmLoses},
		{OpSiteClaim.Operation, "", "site claim {service}", HarmSplitBrain},
		{OpFenceConfirm.Operation, "", "fence confirm {node}", HarmSplitBrain},
		{OpVolume.Operation, VolumeReplace, "volume replace {service}", HarmPermanent},
		{OpVolume.Operation, VolumeDiscard, "volume divergent discard {service} {set}", HarmPermanent},
		{OpMemberReplace.Operation, "", "member replace {name}", HarmPermanent},
		{OpMemberRemove.Operation, "", "member remove {name}", HarmPermanent},
		{OpSiteRemove.Operation, "", "site remove {site}", HarmPermanent},
		{OpRecover.Operation, "", "recover", HarmPermanent},
	}
}

// option is the flag for a field that is not part of syntax.line.
type option struct {
	key, flag string
	harm      Harm
}

var options = []option{
	{"keep", "--keep", HarmNone},
	{"to", "--to", HarmNone},
	{"node", "--node", HarmNone},
	{"name", "--remote", HarmNone},
	{"allow_down", "--allow-down", HarmInterrupts},
	{"conceded_term", "--conceded-term", HarmNone},
	{"accept_loss", "--accept-loss", HarmLoses},
	{"verified_off", "--i-have-verified-off", HarmSplitBrain},
	{"gone_for_good", "--permanently", HarmPermanent},
	{"discard", "--discard", HarmPermanent},
	{"plan", "--plan", HarmNone},
}

func (c Command) fields() map[string]reflect.Value { return fields(reflect.ValueOf(c.Request)) }

// syntax falls back to the operation's name, because a daemon must not crash over a message.
func (c Command) syntax() syntax {
	action := c.Op.actionOf(c.fields()).Name
	for _, s := range syntaxes() {
		if s.op == c.Op && s.action == action {
			return s
		}
	}
	return syntax{line: c.Op.Name, harm: HarmPermanent}
}

// Harm returns the worst that the command can do.
func (c Command) Harm() Harm {
	harm, f := c.syntax().harm, c.fields()
	for _, o := range options {
		if isSet(f[o.key]) {
			harm = max(harm, o.harm)
		}
	}
	return harm
}

// VerifiedOff returns the members, sites or arbiter that the command declares to be powered off.
func (c Command) VerifiedOff() List[string] {
	if c.Op == OpFenceConfirm.Operation {
		return []string{c.Request.(FenceRequest).Node}
	}
	if f := c.fields()["verified_off"]; isSet(f) {
		return f.Interface().(List[string])
	}
	return nil
}

// Args returns the argument list, beginning with "hanode".
func (c Command) Args() []string {
	args, f := []string{"hanode"}, c.fields()
	for word := range strings.FieldsSeq(c.syntax().line) {
		if key := strings.Trim(word, "{}"); key != word {
			if word = f[key].String(); key == "service" && isSet(f["volume"]) {
				word += "/" + f["volume"].String()
			}
			delete(f, key)
		}
		args = append(args, word)
	}
	for _, o := range options {
		switch v := f[o.key]; {
		case !isSet(v):
		case v.Kind() == reflect.Bool:
			args = append(args, o.flag)
		case o.key == "conceded_term":
			args = append(args, o.flag+"="+v.String())
		case v.Kind() == reflect.String:
			args = append(args, o.flag, v.String())
		case o.key == "verified_off":
			args = append(args, o.flag+"="+strings.Join(c.VerifiedOff(), ","))
		default:
			args = append(args, o.flag, strings.Join(v.Interface().([]string), ","))
		}
	}
	return args
}

// String returns the command as it is typed in a shell. No argument needs quoting.
func (c Command) String() string { return strings.Join(c.Args(), " ") }

// ParseCommand reverses Args. Members of all versions send remedies as argument lists.
func ParseCommand(args []string) (Command, error) {
	for _, s := range syntaxes() {
		request := reflect.New(s.op.Request).Elem()
		if s.parse(args, fields(request)) {
			return Command{s.op, request.Interface()}, nil
		}
	}
	return Command{}, fmt.Errorf("%q is not a known remedy", strings.Join(args, " "))
}

func (s syntax) parse(args []string, f map[string]reflect.Value) bool {
	for word := range strings.FieldsSeq("hanode " + s.line) {
		switch key := strings.Trim(word, "{}"); {
		case len(args) == 0, key == word && args[0] != word:
			return false
		case key == "service" && f["volume"].IsValid():
			service, volume, _ := strings.Cut(args[0], "/")
			f["service"].SetString(service)
			f["volume"].SetString(volume)
		case key != word:
			f[key].SetString(args[0])
		}
		args = args[1:]
	}
	if s.action != "" {
		f["action"].SetString(s.action)
	}
	if s.op == OpApprove.Operation {
		f["yes"].SetBool(true)
	}
	return parseOptions(args, f)
}

func parseOptions(args []string, f map[string]reflect.Value) bool {
	for ; len(args) > 0; args = args[1:] {
		flag, value, joined := strings.Cut(args[0], "=")
		i := slices.IndexFunc(options, func(o option) bool { return o.flag == flag && f[o.key].IsValid() })
		if i < 0 {
			return false
		}
		field := f[options[i].key]
		if field.Kind() != reflect.Bool && !joined && len(args) > 1 {
			value, args = args[1], args[1:]
		}
		switch {
		case (field.Kind() == reflect.Bool) != (value == ""):
			return false
		case field.Kind() == reflect.Bool:
			field.SetBool(true)
		case field.Kind() == reflect.String:
			field.SetString(value)
		default:
			field.Set(reflect.AppendSlice(field, reflect.ValueOf(strings.Split(value, ","))))
		}
	}
	return true
}

// DryRun returns the command with --plan.
func (c Command) DryRun() Command {
	request := reflect.New(c.Op.Request)
	request.Elem().Set(reflect.ValueOf(c.Request))
	request.Interface().(ordered).order().Plan = true
	return Command{c.Op, request.Elem().Interface()}
}

// Run runs the command on b, without asking for confirmation.
func (c Command) Run(ctx context.Context, b Backend) (any, error) {
	return c.Op.Invoke(ctx, b, c.Request, nil)
}
