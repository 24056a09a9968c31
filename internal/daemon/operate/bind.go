package operate

import "github.com/hanode/hanode/internal/api"

// bind connects each operation in the table of package api to its handler.
func (b *Backend) bind() api.Handlers {
	h := api.Handlers{}
	api.OpExplain.BindQuiet(h, b.explain)
	api.OpEvents.Bind(h, b.Reporter.Events)
	api.OpDecisions.BindQuiet(h, b.Reporter.Decisions)
	api.OpWait.Bind(h, b.Reporter.Wait)
	api.OpAlarms.BindQuiet(h, api.NoRequest(b.Reporter.Alarms))
	api.OpMembers.BindQuiet(h, api.NoRequest(b.Reporter.Members))
	api.OpLeader.BindQuiet(h, api.NoRequest(b.Reporter.Leader))
	api.OpIncidents.BindQuiet(h, b.Reporter.Incidents)
	api.OpIncident.BindQuiet(h, b.Reporter.Incident)

	api.OpSwitchover.Bind(h, b.Services.Switchover)
	api.OpFailover.Bind(h, b.Services.Failover)
	api.OpFailback.Bind(h, b.Services.Failback)
	api.OpForce.Bind(h, b.Services.Force)
	api.OpApprove.Bind(h, b.Services.Approve)
	api.OpService.Bind(h, b.Services.Service)
	api.OpPause.Bind(h, b.Services.Pause)
	api.OpResume.Bind(h, b.Services.Resume)
	api.OpRewindTo.Bind(h, b.Services.RewindTo)

	api.OpTokenCreate.BindQuiet(h, b.Members.TokenCreate)
	api.OpMemberSet.Bind(h, b.Members.MemberSet)
	api.OpMemberReplace.Bind(h, b.Members.MemberReplace)
	api.OpMemberRemove.Bind(h, b.Members.MemberRemove)
	api.OpDrain.Bind(h, b.Members.Drain)
	api.OpUndrain.Bind(h, b.Members.Undrain)
	api.OpLeave.Bind(h, b.Members.Leave)
	api.OpTransferLeader.Bind(h, b.Members.TransferLeader)
	api.OpCertStatus.BindQuiet(h, api.NoRequest(b.Members.CertStatus))
	api.OpCertRenew.Bind(h, b.Members.CertRenew)
	api.OpOperators.BindQuiet(h, api.NoRequest(b.Members.Operators))
	api.OpOperatorCreate.Bind(h, b.Members.OperatorCreate)
	api.OpOperatorRemove.Bind(h, b.Members.OperatorRemove)
	api.OpFenceStatus.BindQuiet(h, api.NoRequest(b.Members.FenceStatus))
	api.OpFenceTest.Bind(h, b.Members.FenceTest)
	api.OpFenceConfirm.Bind(h, b.Members.FenceConfirm)

	api.OpSpec.BindQuiet(h, b.Specs.Spec)
	api.OpSpecLog.BindQuiet(h, api.NoRequest(b.Specs.SpecLog))
	api.OpApply.Bind(h, b.Verifier.AfterApply(b.Specs.Apply))
	api.OpSimulationInput.BindQuiet(h, b.simulationInput)

	api.OpValidate.BindQuiet(h, b.Preflight.Validate)
	api.OpFenceProbe.BindQuiet(h, b.Preflight.FenceProbe)

	api.OpVolumeStatus.Bind(h, b.volumes.Volume)
	api.OpVolume.Bind(h, b.volumes.Volume)
	api.OpRewindList.BindQuiet(h, b.volumes.RewindList)
	api.OpRewindResolve.BindQuiet(h, b.volumes.RewindResolve)
	api.OpRewindMark.BindQuiet(h, b.volumes.RewindMark)
	api.OpRewindFind.BindQuiet(h, b.volumes.RewindFind)
	api.OpRewindOpen.BindQuiet(h, b.volumes.RewindOpen)
	api.OpRewindClose.BindQuiet(h, b.volumes.RewindClose)
	api.OpRewindFetch.BindQuiet(h, b.volumes.RewindFetch)
	api.OpRewindRestore.BindQuiet(h, b.volumes.RewindRestore)

	api.OpSiteStatus.BindQuiet(h, b.Sites.SiteStatus)
	api.OpSiteInvite.Bind(h, b.Sites.SiteInvite)
	api.OpSiteJoin.Bind(h, b.Sites.SiteJoin)
	api.OpSiteRemove.Bind(h, b.Sites.SiteRemove)
	api.OpSiteSwitchover.Bind(h, b.Sites.SiteSwitchover)
	api.OpSiteFailback.Bind(h, b.Sites.SiteFailback)
	api.OpSiteFailover.Bind(h, b.Sites.SiteFailover)
	api.OpSiteClaim.Bind(h, b.Sites.SiteClaim)
	api.OpArbiterStatus.BindQuiet(h, api.NoRequest(b.Sites.ArbiterStatus))
	api.OpArbiterJoin.Bind(h, b.Sites.ArbiterJoin)
	api.OpArbiterRemove.Bind(h, b.Sites.ArbiterRemove)

	api.OpDebugBundle.Bind(h, b.upkeep.DebugBundle)
	api.OpAckAlarm.Bind(h, b.upkeep.AckAlarm)
	api.OpAlertTest.Bind(h, b.upkeep.AlertTest)
	api.OpChecks.BindQuiet(h, api.NoRequest(b.upkeep.Checks))
	api.OpCheck.Bind(h, b.upkeep.Check)
	api.OpRecover.Bind(h, b.upkeep.Recover)
	api.OpUpgradeStatus.BindQuiet(h, api.NoRequest(b.upkeep.UpgradeStatus))
	api.OpUpgradeFinish.Bind(h, b.upkeep.UpgradeFinish)
	api.OpBackup.Bind(h, b.upkeep.Backup)
	api.OpKeyRotate.Bind(h, b.upkeep.KeyRotate)
	api.OpAckIncident.Bind(h, b.upkeep.AckIncident)

	api.OpVerify.BindQuiet(h, b.Verifier.Verify)
	api.OpLastVerify.BindQuiet(h, b.Verifier.LastVerify)
	api.OpVerifyFacts.BindQuiet(h, b.Verifier.VerifyFacts)
	api.OpVerifySchedule.BindQuiet(h, b.Verifier.MergeVerifySchedule)

	api.OpDrillRun.Bind(h, b.Jobs.DrillRun)
	api.OpDrillStop.BindQuiet(h, b.Jobs.DrillStop)
	api.OpVolumeBackup.Bind(h, b.Jobs.VolumeBackup)
	api.OpJobReports.BindQuiet(h, b.Jobs.JobReports)

	api.OpAvailability.BindQuiet(h, b.History.Availability)
	api.OpAvailabilityHistory.BindQuiet(h, b.History.AvailabilityHistory)

	api.OpOutput.BindQuiet(h, b.Output.Output)
	return h
}
