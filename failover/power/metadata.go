package power

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
)

// ErrFabric is in the error about an agent that disconnects a node instead of powering it off. The node keeps its mounts and its cached
// writes, so it must reboot before it is connected again.
var ErrFabric = errors.New("only disconnects a node, which keeps running")

const (
	metadataTimeout = 20 * time.Second
	maxMetadata     = 1 << 20 // bytes
)

// MaySwitchOn returns nil only if the metadata of an agent shows that on may directly follow off. The agent gets no parameters, so it
// contacts no device.
func (a *Agents) MaySwitchOn(ctx context.Context, agent string) error {
	res, err := a.exec(ctx, agent, "metadata", metadataTimeout, launch.Program{Input: []byte("action=metadata\n"), OutputMax: maxMetadata})
	if err != nil {
		return err
	}
	var metadata struct {
		Actions []struct {
			Name      string `xml:"name,attr"`
			Automatic string `xml:"automatic,attr"`
			Required  string `xml:"required,attr"` // the former name of automatic
			OnTarget  string `xml:"on_target,attr"`
		} `xml:"actions>action"`
	}
	start := bytes.Index(res.Output, []byte("<resource-agent")) // warnings may precede it
	if res.Code != 0 || start < 0 || xml.Unmarshal(res.Output[start:], &metadata) != nil {
		return fmt.Errorf("%s prints no valid metadata, so it is unknown whether it switches power", agent)
	}
	for _, action := range metadata.Actions {
		if action.Name != "on" {
			continue
		}
		if cluster.AgentTrue(action.Automatic) || cluster.AgentTrue(action.Required) || cluster.AgentTrue(action.OnTarget) {
			return fmt.Errorf("%s %w", agent, ErrFabric)
		}
		return nil
	}
	return fmt.Errorf("the metadata of %s does not list the action on", agent)
}
