/** The page's messages in English and Korean. The browser's language applies until the user chooses one. */

export type Language = 'en' | 'ko';
export type Translated = readonly [en: string, ko: string];

/** `{0}`, `{1}` and so on are placeholders for arguments. */
const messages = {
  language: ['한국어', 'English'],
  overview: ['Overview', '현황'],
  ring: ['Ring', '링'],
  data: ['Data', '데이터'],
  usage: ['Usage', '사용량'],
  manage: ['Manage', '변경'],
  members: ['Members', '구성원'],
  weightWord: ['Weight', '가중치'],
  setWeight: ['Weight…', '가중치…'],
  decommission: ['Decommission…', '내보내기…'],
  removeIt: ['Remove…', '제거…'],
  addNode: ['Add a node…', '노드 추가…'],
  cancelChange: ['Cancel the change', '변경 취소'],
  changeCancelled: ['The change was cancelled.', '변경을 취소했습니다.'],
  newId: ['Name', '이름'],
  newHost: ['Host that other nodes connect to', '다른 노드가 접속할 호스트'],
  newPort: ['Peer port', '노드 간 포트'],
  newZone: ['Zone', '영역'],
  newWeight: ['Weight: 2 holds twice the data of 1', '가중치: 2는 1의 두 배를 보관'],
  planned: ['Planned change', '계획한 변경'],
  nothingMoves: ['No data is copied.', '복사할 데이터가 없습니다.'],
  moves: [
    '{0} partition replicas will be copied, about {1}. This takes at least {2}; all keys are served meanwhile.',
    '파티션 복제본 {0}개(약 {1})를 만듭니다. 최소 {2} 걸리고, 그동안 모든 요청을 처리합니다.',
  ],
  holdsThen: ['holds {0} of the keys now, {1} afterwards', '보관하는 키 {0} → {1}'],
  sameCommand: ['Equivalent command:', '같은 일을 하는 명령:'],
  typeName: [
    'Data that only this node holds is lost, and its process must be stopped permanently. Type {0} to continue',
    '이 노드에만 있는 데이터는 사라지며, 프로세스가 완전히 끝난 상태여야 합니다. 계속하려면 {0} 입력',
  ],
  execute: ['Apply', '실행'],
  cancel: ['Cancel', '그만두기'],
  begun: [
    'The change has started and continues in the background.',
    '시작했습니다. 이후는 저절로 진행됩니다.',
  ],
  startIt: [
    'The cluster is waiting for the node. Start it on its machine: {0}',
    '클러스터가 기다립니다. 해당 컴퓨터에서 시작하세요: {0}',
  ],
  policies: ['Policies', '정책'],
  policy: ['Policy', '정책'],
  allOthers: ['all other keys', '나머지 모든 키'],
  policyMeans: [
    'a read needs {0} and a write needs {1} of {2} replicas',
    '복제본 {2}개 중 읽기는 {0}개에 묻고 쓰기는 {1}개를 기다림',
  ],
  changeIt: ['Change…', '변경…'],
  resetPolicy: ['Reset…', '되돌리기…'],
  newPolicy: ['New policy…', '새 정책…'],
  nowIs: ['Now:', '지금:'],
  thenIs: ['After:', '변경 후:'],
  asConfigured: ["After: as in the nodes' configuration.", '변경 후: 노드 설정대로.'],
  policyHolds: [
    'It applies to subsequent requests on all nodes. No data is moved.',
    '모든 노드에서 이후의 요청에 적용됩니다. 데이터는 옮기지 않습니다.',
  ],
  policyEarlier: [
    '"npx dure repair" copies earlier writes to all replicas.',
    '이전에 쓴 값은 "npx dure repair"가 모든 복제본에 맞춥니다.',
  ],
  policySet: ['Applied on all nodes.', '모든 노드에 적용했습니다.'],
  policyMissed: [
    'Applied; {0} receives it when reachable again.',
    '적용했습니다. {0}은(는) 다시 연결되면 알게 됩니다.',
  ],
  trial: ['Fault injection', '망가뜨려 보기'],
  trialWords: [
    'Kill or freeze a node and watch the others react. Gossip marks it down, and if it was the leader, they elect another. When it returns, it catches up from the replicated log. Without a majority, the default policy rejects requests. Hinted handoff serves only keys that you give an available (PA) or leaderless policy. These nodes run on your machine, under "dure dev".',
    '노드를 죽이거나 얼리고 나머지가 어떻게 하는지 보세요. 가십 프로토콜이 장애를 감지하고, 그 노드가 리더였다면 새 리더를 선출합니다. 돌아온 노드는 복제 로그로 따라잡습니다. 과반수가 없으면 기본 정책은 요청을 거부합니다. 단서 후 임시 위탁(힌트)은 가용성 우선(PA) 정책이나 리더 없는 정책을 지정한 키에만 쓰입니다. 이 노드들은 이 컴퓨터에서 "dure dev"로 실행됩니다.',
  ],
  tours: ['Guided tours', '안내 실험'],
  toursNeed: [
    'Tours need a cluster of one site, with at least {0} nodes and N={0}.',
    '사이트가 하나이고 노드가 {0}개 이상이며 N={0}인 클러스터가 필요합니다.',
  ],
  toursNeedDev: [
    'Tours inject faults, so they run only on the cluster of "npm start" or "dure dev".',
    '장애를 일으키는 실험이므로 "npm start" 또는 "dure dev"로 띄운 클러스터에서만 실행됩니다.',
  ],
  tourChecking: ['Checking the cluster…', '클러스터를 확인하는 중…'],
  tourWaits: ['The tour starts when the cluster is ready for it.', '클러스터가 준비되면 실험이 시작됩니다.'],
  tourNodeDown: ['{0} is not running. Revive it above.', '{0} 노드가 멈춰 있습니다. 위에서 되살리세요.'],
  tourLinkFault: [
    'The links of {0} are cut or slow. Restore them above.',
    '{0} 노드의 연결이 끊겼거나 느립니다. 위에서 복구하세요.',
  ],
  tourNodeExternal: [
    '{0} was started by hand, so its links cannot be cut. Kill and revive it above.',
    '{0} 노드는 직접 시작한 것이라 연결을 끊을 수 없습니다. 위에서 죽였다가 되살리세요.',
  ],
  tourChange: ['A membership change is in progress.', '구성원 변경이 진행 중입니다.'],
  tourUnhealthy: [
    'Not every node serves and reaches all others yet. See the verdict below.',
    '아직 요청을 받지 않거나 다른 노드에 닿지 못하는 노드가 있습니다. 아래의 진단을 보세요.',
  ],
  tourElsewhere: [
    'Another tab runs a tour. Cancel it there, or close that tab.',
    '다른 탭에서 실험이 진행 중입니다. 그 탭에서 중단하거나 탭을 닫으세요.',
  ],
  tourRestoring: [
    'The faults, nodes and keys of the last tour are being removed.',
    '지난 실험이 만든 장애, 노드, 키를 정리하는 중입니다.',
  ],
  tourCancelled: ['The tour was cancelled.', '실험을 중단했습니다.'],
  tourInterrupted: [
    'The tour has ended, because a node stopped, or was broken or added outside the tour.',
    '노드가 멈추었거나, 실험 밖에서 노드에 장애를 일으키거나 노드를 추가해서 실험이 끝났습니다.',
  ],
  tourTimedOut: [
    'The cluster did not reach the expected state in time. Check the nodes above, and start the tour again.',
    '클러스터가 제시간에 예상한 상태가 되지 않았습니다. 위의 노드를 확인하고 실험을 다시 시작하세요.',
  ],
  tourReturn: ['Return to the running tour: {0}', '진행 중인 실험으로 돌아가기: {0}'],
  cancelTour: ['Cancel the tour', '실험 중단'],
  explanation: ['Explanation: {0}', '설명: {0}'],
  runStep: ['Run this step', '해 보기'],
  trees: ['Merkle trees', '머클 트리'],
  treesWords: [
    'Anti-entropy finds the writes that neither the log nor hinted handoff delivered. Replicas compare hashes and descend into each subtree that differs, down to a handful of keys.',
    '로그로도 힌트로도 전해지지 않은 쓰기는 안티 엔트로피가 찾습니다. 복제본끼리 해시를 비교하고, 해시가 다른 하위 트리만 따라 키 몇 개까지 내려갑니다.',
  ],
  treesEqual: [
    'Replicas compare one hash per partition, and have found no keys that differ. The tour "Anti-entropy and Merkle trees" creates some.',
    '복제본끼리 파티션마다 해시 하나를 비교하며, 아직 다른 키를 찾지 못했습니다. 안내 실험 "안티 엔트로피와 머클 트리"가 다른 키를 만듭니다.',
  ],
  partition: ['partition {0}', '파티션 {0}'],
  descent: [
    '{0} hashes on {1} levels were compared, and {2} keys differed.',
    '{1}단계에서 해시 {0}개를 비교해 다른 키 {2}개를 찾았습니다.',
  ],
  exchanged: ['{0} sent {1} and received {2}.', '{0}이(가) {1}개를 보내고 {2}개를 받았습니다.'],
  load: ['Load', '부하'],
  answered: ['{0} requests per second, answered within {1}', '초당 응답 {0}개({1} 안에)'],
  unanswered: ['{0} failed', '실패 {0}개'],
  reach: ['{2} reaches {0} of {1} replicas', '{2}에서 복제본 {1}개 중 {0}개에 도달'],
  ofKeys: ['{0} % of the keys', '키의 {0} %'],
  kill: ['Kill', '죽이기'],
  freeze: ['Freeze', '얼리기'],
  revive: ['Revive', '되살리기'],
  cut: ['Isolate', '연결 끊기'],
  slowDown: ['Slow down', '느리게'],
  mend: ['Restore links', '연결 복구'],
  logIn: ['Log in', '로그인'],
  logOut: ['Log out', '로그아웃'],
  user: ['User', '사용자'],
  password: ['Password', '비밀번호'],
  unauthorized: [
    'Log in to see client activity and to browse and edit data.',
    '클라이언트의 활동과 데이터를 보고 바꾸려면 로그인하세요.',
  ],
  forbidden: [
    'Only administrators can see client activity, and this user is not one.',
    '클라이언트의 활동은 관리자에게만 보입니다. 이 사용자는 관리자가 아닙니다.',
  ],
  wrongPassword: ['Wrong password.', '비밀번호가 맞지 않습니다.'],
  loading: ['Loading…', '노드에 묻는 중…'],
  noAnswer: [
    'This node ({0}) does not answer. The data shown is {1} old.',
    '이 노드({0})가 응답하지 않습니다. 화면은 {1} 전 상태입니다.',
  ],
  otherPages: ['This page on other nodes:', '다른 노드의 같은 페이지:'],
  well: ['All is well.', '모두 정상입니다.'],
  settled: ['All is well, and nothing is outstanding.', '모두 정상이며, 밀린 작업이 없습니다.'],
  degraded: [
    'Degraded: all keys are served, but a node or a replica is unavailable, lagging, or near a limit.',
    '저하됨: 모든 요청을 처리하지만, 노드나 복제본 일부가 빠졌거나 뒤처졌거나 한계에 가깝습니다.',
  ],
  critical: [
    'Critical: some requests are failing, or will fail soon.',
    '위험: 일부 요청이 실패하고 있거나 곧 실패합니다.',
  ],
  wellAfterFallback: [
    'Healthy now, but updates ran without a majority.',
    '지금은 정상이지만, 과반수 없이 실행된 갱신이 있습니다.',
  ],
  updateWithoutMajority: [
    '{0} update ran without a majority, {1} ago',
    '과반수 없이 실행된 갱신 {0}건, {1} 전',
  ],
  updatesWithoutMajority: [
    '{0} updates ran without a majority, the last {1} ago',
    '과반수 없이 실행된 갱신 {0}건, 마지막은 {1} 전',
  ],
  when: ['When', '시각'],
  prefixes: ['Prefixes', '접두사'],
  prefixesHidden: ['shown to administrators only', '관리자에게만 보임'],
  morePrefixes: ['and others', '그 외'],
  withoutMajorityDo: [
    'check the values under those prefixes; give keys that must stay exact the default policy, PC/EC',
    '이 접두사의 값을 확인하세요. 정확해야 하는 키에는 기본 정책인 PC/EC를 쓰세요.',
  ],
  withoutMajorityMeans: [
    'they fell back to a sloppy quorum and were not ordered with updates on the other side of the outage, so an increment may be lost or a lock granted twice; this notice stays for 24 hours',
    '느슨한 정족수로 실행되어 장애 반대편의 갱신과 순서가 정해지지 않았습니다. 증가 연산이 유실되거나 같은 락이 두 번 부여되었을 수 있습니다. 이 알림은 24시간 동안 남습니다.',
  ],
  means: ['Means', '의미'],
  do: ['Do', '할 일'],
  lastBackup: ['Last backup: {0} ago', '마지막 백업: {0} 전'],
  feed: [
    'The change feed holds the last {0} of {1}, in {2} of {3}.',
    '변경 피드: 보존 기간 {1} 중 최근 {0}, 용량 {3} 중 {2}.',
  ],
  feedArchived: ['It was archived {0} ago.', '{0} 전에 백업에 보관했습니다.'],
  feedNotArchived: ['No backup has archived it.', '백업에 보관한 적이 없습니다.'],
  feedUncovered: [
    'Prefixes that it does not cover: {0}; see dure changes status.',
    '기록하지 않는 접두사가 {0}개 있습니다. dure changes status로 확인하세요.',
  ],
  feedCutShort: [
    'The size limit drops records before their retention ends. Raise it with dure changes enable --max-size.',
    '용량 한도 때문에 보존 기간이 끝나기 전에 기록을 버립니다. dure changes enable --max-size로 한도를 올리세요.',
  ],
  feedArchiveLate: [
    'The feed will soon drop records that no backup has archived, or already has. Run dure backup more often, or keep records longer.',
    '백업에 보관하지 않은 기록을 곧 버리거나 이미 버렸습니다. dure backup을 더 자주 실행하거나 보존 기간을 늘리세요.',
  ],
  replacedIn: [
    'The other nodes take over the replicas of {0} in {1}.',
    '{1} 뒤에 다른 노드가 {0}의 복제본을 넘겨받습니다.',
  ],
  replacedNow: [
    'The other nodes take over the replicas of {0} now.',
    '지금 다른 노드가 {0}의 복제본을 넘겨받습니다.',
  ],
  notReplaced: [
    'The cluster does not replace {0} by itself.',
    '클러스터가 {0} 노드를 스스로 대체하지 않습니다.',
  ],
  wasReplaced: [
    '{0} was replaced {1} ago, and joins again by itself if it returns.',
    '{0} 노드는 {1} 전에 대체되었습니다. 돌아오면 스스로 다시 합류합니다.',
  ],
  maintenance: [
    'The maintenance window ends in {0}. No member is replaced until then.',
    '유지보수 시간이 {0} 뒤에 끝납니다. 그때까지는 노드를 대체하지 않습니다.',
  ],
  saidBy: ['reported by {0}', '{0}의 보고'],
  cluster: ['Cluster {0}', '클러스터 {0}'],
  copies: ['{0} replicas of each key', '키마다 복제본 {0}개'],
  nodes: ['Nodes', '노드'],
  zone: ['Zone {0}', '영역 {0}'],
  site: ['Site {0}', '사이트 {0}'],
  witnessSite: ['Site {0} (witness)', '사이트 {0} (위트니스)'],
  newSite: ['Site {0} (no replicas)', '사이트 {0} (복제본 없음)'],
  lossSurvived: ['Its loss would be survived', '이 사이트를 잃어도 계속 동작합니다'],
  lossNotSurvived: ['Its loss would stop linearizable keys', '이 사이트를 잃으면 선형화 키가 멈춥니다'],
  siteLag: ['lag to {0}: {1} (round trip {2} ms)', '{0}(으)로의 복제 지연: {1} (왕복 {2} ms)'],
  siteUnreachable: ['{0} is unreachable, lag {1}', '{0}에 연결할 수 없음, 복제 지연 {1}'],
  cutSite: ['Cut this site off', '사이트 연결 끊기'],
  mendSite: ['Reconnect this site', '사이트 연결 복구'],
  thisNode: ['this page', '이 페이지'],
  up: ['up {0}', '가동 {0}'],
  down: ['down', '중단됨'],
  silent: ['no answer', '응답 없음'],
  isolated: ['running, but cut off', '가동 중이나 연결 끊김'],
  unreached: ['unreachable', '연결 안 됨'],
  notServing: ['not serving', '요청을 받지 않음'],
  joining: ['joining', '참가 중'],
  leaving: ['leaving', '탈퇴 중'],
  memory: ['Memory', '메모리'],
  disk: ['Disk', '디스크'],
  processes: ['Processes', '프로세스'],
  processor: ['CPU', '프로세서'],
  requests: ['Requests', '요청'],
  perSecond: ['{0}/s', '{0}/초'],
  sizeLimit: ['Limit', '크기 한도'],
  shareOf: ['{0} % of {1}', '{1}의 {0} %'],
  waiting: ['Hinted handoff: {0} hints pending', '임시 위탁: 이 노드를 기다리는 힌트 {0}개'],
  gossip: ['Gossip: {0}', '가십: {0}'],
  seenDown: ['{0} of {1} peers mark it down', '{1}개 중 {0}개 노드가 중단으로 판단'],
  seenLeft: ['{0} of {1} peers saw it stop', '{1}개 중 {0}개 노드가 정상 종료로 판단'],
  seenSuspect: ['{0} of {1} peers suspect it', '{1}개 중 {0}개 노드가 장애를 의심'],
  behind: ['{0} behind', '{0} 지연'],
  full: ['full: writes are rejected', '가득 참: 쓰기 거부'],
  failed: ['failed', '고장'],
  groups: ['Leaders', '리더'],
  groupsWords: [
    'Each group of replicas elects a leader, which orders its writes in a replicated log.',
    '복제본 그룹마다 리더를 선출하고, 리더가 복제 로그에 쓰기 순서를 정합니다.',
  ],
  group: ['Group', '그룹'],
  leader: ['Leader', '리더'],
  leads: ['leader', '리더'],
  follower: ['Follower', '팔로워'],
  leadsGroups: ['Leads {0} of its {1} groups', '속한 그룹 {1}개 중 {0}개의 리더'],
  noLeader: ['none', '없음'],
  noLeaderWords: [
    'A group without a leader elects one at its next request, if a majority of it is reachable.',
    '리더가 없는 그룹은 과반수에 닿을 수 있으면 다음 요청 때 리더를 선출합니다.',
  ],
  followerLag: ['Follower lag', '팔로워 지연'],
  upToDate: ['up to date', '최신'],
  lagEntry: ['{0}, {1} entry', '{0}, 로그 항목 {1}개'],
  lagEntries: ['{0}, {1} entries', '{0}, 로그 항목 {1}개'],
  lagUnanswered: ['{0}, no answer', '{0}, 응답 없음'],
  lastChange: ['Last change of leader', '마지막 리더 변경'],
  elected: ['{1} was elected {0} ago: {2}', '{0} 전 {1} 선출: {2}'],
  previousLeader: ['the previous leader', '이전 리더'],
  causeFirst: ['the first election', '첫 선거'],
  causeDown: ['{0} was down or unreachable', '{0} 중단 또는 연결 끊김'],
  causeSilent: ['{0} did not answer', '{0} 응답 없음'],
  causeSlow: ['{0} was slow', '{0} 응답 느림'],
  causeRestarted: ['{0} had restarted', '{0} 재시작'],
  causeNoMajority: ['{0} reached no majority', '{0}에서 과반수에 닿지 못함'],
  causeDrained: ['{0} was draining', '{0} 종료 준비(drain)'],
  causeStorage: ['{0} could not store', '{0}에서 저장 실패'],
  causeClock: ['{0} doubted its clock', '{0}의 시계를 믿을 수 없음'],
  causeIncomplete: ['{0} lacked data', '{0}에 빠진 데이터가 있음'],
  causeBalance: ['{0} led more than its share', '{0}에 리더가 몰림'],
  causeSite: ['{0} was outside the preferred site', '{0}의 위치가 선호 사이트 밖'],
  causeUnknown: ['the reason is unknown', '이유를 알 수 없음'],
  allGroups: ['Show all {0} groups', '그룹 {0}개 모두 보기'],
  fewerGroups: ['Show fewer', '접기'],
  change: ['Membership change in progress', '진행 중인 구성원 변경'],
  join: ['{0} joins', '{0} 참가'],
  leave: ['{0} leaves', '{0} 탈퇴'],
  remove: ['{0} is removed', '{0} 제거'],
  replace: ['{0} replaces another', '{0}(으)로 교체'],
  weight: ['{0} changes weight', '{0} 가중치 변경'],
  rebalance: ['Rebalancing', '재분배'],
  enrol: ['announcing to all members', '모두에게 알리는 중'],
  copy: ['copying data', '데이터 복사 중'],
  switch: ['switching replica sets', '소유자 전환 중'],
  copied: ['{0} of {1} partitions, {2} left', '파티션 {1}개 중 {0}개, {2} 남음'],
  askedBy: ['Requested by user {0} from {1}, at {2}.', '사용자 {0}이(가) {1}에서 {2}에 요청했습니다.'],
  waitsFor: ['waits for {0}', '{0}을(를) 기다림'],
  requestsChart: ['Requests per second', '초당 요청'],
  chartsBegin: ['The charts begin when the page is opened.', '그래프는 페이지를 연 때부터 그립니다.'],
  latencyChart: ['p99 latency (ms)', '명령의 99 %가 끝나는 시간(밀리초)'],
  hitRatioChart: ['Hit ratio (%)', '적중률(%)'],
  evictionsChart: ['Evictions per second', '초당 축출'],
  hits: ['hits', '적중'],
  evicted: ['evicted keys', '축출된 키'],
  reads: ['reads', '읽기'],
  writes: ['writes', '쓰기'],
  failures: ['failed', '실패'],
  commands: ['Commands', '명령'],
  command: ['Command', '명령'],
  calls: ['calls/s', '호출/초'],
  errors: ['errors/s', '오류/초'],
  half: ['p50', 'p50'],
  most: ['p99', 'p99'],
  noCommands: ['No client is sending commands.', '지금은 명령을 보내는 클라이언트가 없습니다.'],
  slowestNode: ['Latencies are those of the slowest node.', '시간은 가장 느린 노드의 값입니다.'],
  hotKeys: ['Hot keys', '가장 많이 찾는 키'],
  hotPrefixes: ['Hot prefixes', '가장 많이 찾는 접두사'],
  storedByPrefix: ['Data by prefix', '접두사별 데이터'],
  prefixWord: ['Prefix', '접두사'],
  keyCount: ['Keys', '키 개수'],
  bytesWord: ['Bytes', '크기'],
  total: ['Total', '합계'],
  allPrefixes: ['All prefixes', '모든 접두사'],
  noSeparator: ['without a further separator', '구분자가 더 없는 키'],
  sampleAgain: ['Sample again', '다시 조사'],
  sampling: ['Sampling for a few seconds…', '몇 초 동안 표본을 조사합니다…'],
  sampled: [
    'Estimated from a sample of {0}. A figure is within its ± with 95% confidence.',
    '표본 {0}로 추정했습니다. ±는 95% 신뢰 구간입니다.',
  ],
  notSampled: ['Counted without sampling.', '표본을 뽑지 않고 모두 세었습니다.'],
  bytesMeaning: [
    'Bytes are those of one replica, before compression.',
    '크기는 압축하기 전의 복제본 하나 기준입니다.',
  ],
  largestOnly: ['Only the largest prefixes are listed.', '가장 큰 접두사만 보여 줍니다.'],
  onlyReadable: ['Only the keys that you may read are included.', '읽을 권한이 있는 키만 포함합니다.'],
  noneStandsOut: ['None stands out.', '두드러지는 것이 없습니다.'],
  clientsMissing: ['The clients of {0} are not included.', '{0}의 클라이언트는 포함하지 않았습니다.'],
  memberNotRead: ['{0} was not read.', '{0}의 데이터는 읽지 못했습니다.'],
  partitionsMissing: [
    'The keys of {0} of {1} partitions are not included, because no replica could be read.',
    '파티션 {1}개 중 {0}개는 읽을 수 있는 복제본이 없어 그 키를 포함하지 않았습니다.',
  ],
  copiedKey: ['served from copies', '사본에서 응답'],
  key: ['Key', '키'],
  noKeys: ['No key was requested in the last few seconds.', '최근 몇 초 동안 요청된 키가 없습니다.'],
  slow: ['Slow commands', '느린 명령'],
  large: ['Large keys', '큰 키'],
  noLarge: ['No key of 128 KiB or more was written or read.', '128 KiB 이상으로 쓰거나 읽은 키가 없습니다.'],
  noSlow: ['No command took 10 ms or more.', '10 ms 이상 걸린 명령이 없습니다.'],
  ago: ['{0} ago', '{0} 전'],
  at: ['at {0}', '{0}에서'],
  consistentHashing: ['Consistent hashing', '안정 해시'],
  whereIs: ['Where is this key stored?', '이 키는 어디에 있나요?'],
  typeKey: ['Type a key, such as cart:7', '키를 입력하세요(예: cart:7)'],
  shares: ['Shares of all keys', '전체 키 중 비율'],
  afterChange: ['After the change in progress:', '변경이 끝나면:'],
  slot: [
    'slot {0}, partition {1}; replicas in preference order',
    '슬롯 {0}, 파티션 {1}, 복제본은 선호 목록 순서',
  ],
  node: ['Node', '노드'],
  firstReplica: ['first replica', '첫 번째 복제본'],
  holds: ['replica', '복제본 보유'],
  ringLegend: [
    'A key hashes to one of {0} fixed partitions, which do the work of virtual nodes. The wide bands show the {1} replicas of each, the first outermost. The thin band around them shows its leader. Pale: the node is unavailable. Two colours: the partition is moving to the outer one. Select a node to see only its partitions.',
    '키는 해시 값에 따라 고정된 파티션 {0}개 중 하나에 속하며, 파티션이 가상 노드의 역할을 합니다. 굵은 고리는 바깥부터 차례로 각 파티션의 복제본 {1}개이고, 맨 바깥의 가는 고리는 리더입니다. 흐림: 중단된 노드. 두 색: 바깥 색 노드로 옮겨 가는 중. 노드를 고르면 그 노드의 부분만 보입니다.',
  ],
  ringDrawing: ['A ring of {0} partitions', '파티션 {0}개로 이루어진 링'],
  siteLeaders: [
    'These are the leaders of linearizable keys. Other keys have a leader in each site.',
    '선형화 키의 리더입니다. 다른 키는 사이트마다 리더가 있습니다.',
  ],
  prefix: ['Keys that begin with', '다음으로 시작하는 키'],
  database: ['Database', '데이터베이스'],
  find: ['Find', '찾기'],
  more: ['More', '더 보기'],
  noneFound: ['There is no such key.', '그런 키가 없습니다.'],
  chooseKey: [
    'Select a key. To create one, type its name and open it.',
    '키를 고르세요. 새 키는 이름을 입력하고 열어서 만듭니다.',
  ],
  open: ['Open this exact key', '이 이름의 키 열기'],
  type: ['Type', '종류'],
  written: ['Written', '기록'],
  expires: ['TTL', '만료까지'],
  expired: ['expired', '만료됨'],
  never: ['no expiry', '만료 없음'],
  size: ['Size', '크기'],
  versions: ['Versions', '값의 수'],
  replicas: ['Replicas', '위치'],
  severalValues: [
    'This key has {0} siblings: by their vector clocks, these values were written concurrently. Saving replaces them all.',
    '이 키에는 동시 값 {0}개가 있습니다. 벡터 시계로 보면 서로 모르고 기록된 값입니다. 저장하면 모두 바뀝니다.',
  ],
  takeThis: ['Edit this one', '이 값 편집'],
  value: ['Value', '값'],
  binary: ['This value is not text; it is shown as base64.', '텍스트가 아니므로 base64로 표시합니다.'],
  document: [
    'This is a JSON document. Change it with PATCH, or with the JSON commands of Redis.',
    'JSON 문서입니다. PATCH 또는 Redis의 JSON 명령으로 바꿉니다.',
  ],
  collection: [
    'A {0} is shown as JSON. Use Redis commands to change its elements.',
    '{0}은(는) JSON으로 표시됩니다. 일부는 Redis 명령으로 바꿉니다.',
  ],
  ttl: ['Time to live', '유효 기간'],
  ttlHint: [
    "30s, 15m, 2h, 7d; keep: unchanged; empty: the policy's default",
    '30s, 15m, 2h, 7d. keep: 그대로 유지. 비우면 정책대로',
  ],
  onlyUnchanged: ['Only if unchanged since it was read', '그동안 바뀌지 않았을 때만'],
  save: ['Save', '저장'],
  create: ['Create', '만들기'],
  deleteKey: ['Delete', '삭제'],
  reallyRemove: ['Delete it permanently?', '정말 삭제할까요?'],
  saved: ['Saved.', '저장했습니다.'],
  removed: ['Deleted.', '삭제했습니다.'],
  readAgain: ['Reload', '다시 읽기'],
  changedMeanwhile: [
    'The key has changed or expired since it was read; nothing was written.',
    '읽은 뒤에 키가 바뀌었거나 만료되어 아무것도 쓰지 않았습니다.',
  ],
  dotName: [
    'A browser cannot send the names "." and ".."; nothing was done. Use a Redis client.',
    '브라우저는 "."과 ".."이라는 이름을 보낼 수 없어 아무것도 하지 않았습니다. Redis 클라이언트를 쓰세요.',
  ],
  original: ["The node's message", '노드가 보낸 원문(영어)'],
  notAnswered: [
    'The node did not answer; the operation may or may not have been applied.',
    '노드가 응답하지 않았습니다. 처리되었을 수도 있습니다.',
  ],
} satisfies Readonly<Record<string, Translated>>;

export type MessageId = keyof typeof messages;
type Part = string | number;
/** Returns a message in the current language, with its placeholders filled in. */
export type Say = (message: MessageId | Translated, ...parts: readonly Part[]) => string;

/** Returns a message in both languages, with its placeholders filled in. */
export function phrase(id: MessageId, ...parts: readonly Part[]): Translated {
  const fill = (text: string): string =>
    text.replace(/\{(\d)\}/g, (_, index) => String(parts[Number(index)]));
  const [en, ko] = messages[id];
  return [fill(en), fill(ko)];
}

export function translatorFor(language: Language): Say {
  return (message, ...parts) =>
    (typeof message === 'string' ? phrase(message, ...parts) : message)[language === 'ko' ? 1 : 0];
}

/** Reads a preference from local storage, which the browser may have disabled. */
function loadPreference(name: string): string | null {
  try {
    return localStorage.getItem(name);
  } catch {
    return null;
  }
}

export function savePreference(name: string, value: string): void {
  try {
    localStorage.setItem(name, value);
  } catch {
    // Storage is disabled, so the preference lasts only until the page is reloaded.
  }
}

export function initialLanguage(): Language {
  const chosen = loadPreference('dure-language') ?? navigator.language;
  return chosen.startsWith('ko') ? 'ko' : 'en';
}
