// The rule for each operation of the OpenAPI document. It is independent of the table of routes.

const ids = (text) => text.trim().split(/\s+/);

export const RULES = {
  // Like `owned`, but open to all callers while the repository is public.
  public: ids(`
    getRun listChildRuns getRunDefinition explainRun getRunGraph getRunLogs listSteps getStep listItems
  `),
  // Only for tokens of the object's repository. The owner calls them in this order.
  owned: ids(`
    getApproval getArtifact downloadArtifact listEvents streamEvents getRepo listRepoDeliveries listEnvironments
    listRepoFiles listRepoVerdicts listArtifacts listRunEvents streamRunLogs waitForRun waitForAny getSchedule
    getNextTimes pauseSchedule resumeSchedule triggerSchedule deleteCache setSecret deleteSecret setEnvironment
    removeEnvironment signalRun setRunVars playStep pauseRun resumeRun approve reject releaseRun cancelRun terminateRun
    retryRun rerunRun runRepo
  `),
  // Lists that show a token the items of its repositories.
  filtered: ids(`
    getAgentFigures listAgentWork listApprovals listCaches listRepos listRuns listSecrets
  `),
  // They need no role, and say nothing about a repository.
  neutral: ids(`
    getSignIn startSignIn finishSignIn createLoginCode redeemLoginCode
    getDiscoveryDocument getPublicKeys
    getAuthority getIdentity signOut signIn openCallChannel deliverHook getInfo getOpenApi getRepoBadge
    getWorkflowSchema getManual explainProblem getManualPage checkLiveness checkReadiness
  `),
  // Refused for every token that is limited to repositories.
  closed: ids(`
    setSignIn removeSignIn listGrants addGrant revokeGrants releaseUser
    enableIssuer getIssuer rotateSigningKey disableIssuer
    getAccess setAccess createInvitation rotateKey listAudit streamAudit listTokens createToken revokeToken getToken
    listActionLimits removeActionLimit setActionLimit pauseAction resumeAction getActivity listBatches startBatch
    getBatch cancelBatch listBudgets raiseBudget getCluster countArtifacts downloadBackup getClusterConfig
    changeClusterConfig listNodes addNode removeNode getNode promoteNode createRaftSnapshot transferLeadership
    upgradeCluster listComponents broadcastMessage deregisterComponent getComponent registerComponent
    reportClaims getClaim
    connectComponent drainComponent sendComponentHeartbeat listQueuedMessages sendMessage poll postEvent getEvent
    listHooks listHookDeliveries listDeadMessages dropDeadMessages requeueDeadMessages getMessage acknowledgeMessage
    returnMessage replyToMessage addRepo removeRepo setRepo checkRepo repairRepo startRun deleteRun listSchedules
    createSchedule deleteSchedule putSchedule exportState listState deleteState getState setState diffStateVersions
    listStateVersions getStateVersion restoreStateVersion listSnapshots createSnapshot deleteSnapshot getSnapshot
    diffSnapshot listSnapshotKeys restoreSnapshot transact watchState getStatus listTasks scheduleTasks getBacklog
    getBacklogByLabels listDeadTasks dropDeadTasks requeueDeadTasks getTask changeTask uploadArtifact uploadCache
    findCache cancelTask readRepository uploadCheckpoint findCheckpoint completeAttempt explainTask failAttempt
    sendAttemptHeartbeat getTaskLogs appendLogs streamTaskLogs askQuestion actOnRepository retryTask getTaskCost
    reportSpending waitForTask listWorkflows applyWorkflow validateWorkflow deleteWorkflow getWorkflow putWorkflow
    getWorkflowGraph pauseWorkflow resumeWorkflow listWorkflowVersions getWorkflowVersion diffWorkflowVersions
    retireWorkflowVersions listWorkspaces getMetrics signalOrStartRun syncJournal getJournal
  `),
};
