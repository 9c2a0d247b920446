/** The page's messages in English and Korean. The browser's language applies until the user chooses one. */

export type Language = 'en' | 'ko';

/** `{0}`, `{1}` and so on are placeholders for arguments. */
const messages = {
  language: ['한국어', 'English'],
  overview: ['Overview', '현황'],
  ring: ['Ring', '링'],
  data: ['Data', '데이터'],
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
    'Kill or freeze a node and watch the others react: they keep serving, and store hints for the writes it misses. These nodes run on your machine, under "dure dev".',
    '노드를 죽이거나 얼리고 나머지가 어떻게 하는지 보세요. 나머지는 계속 일하고, 없는 노드의 몫을 맡아 둡니다. 이 노드들은 이 컴퓨터에서 "dure dev"로 실행됩니다.',
  ],
  tours: ['Guided tours', '안내 실험'],
  toursNeed: ['They need {0} nodes.', '노드 {0}개가 필요합니다.'],
  runStep: ['Run this step', '해 보기'],
  tourEnds: ['Explanation: docs/concepts/consistency.md', '왜 그런지: docs/concepts/consistency.md'],
  trees: ['Merkle trees', '해시 트리'],
  treesWords: [
    'Anti-entropy finds the writes that hinted handoff did not deliver. Replicas compare hashes and descend into each subtree that differs, down to a handful of keys.',
    '힌트로도 전해지지 않은 것은 해시를 비교해 찾습니다. 다른 해시만 그 아래를 비교하며 키 몇 개까지 내려갑니다.',
  ],
  treesEqual: [
    'Replicas compare one hash per partition, and have found no keys that differ. The tour "Merkle trees" creates some.',
    '복제본끼리 파티션마다 해시 하나를 비교하며, 아직 다른 키를 찾지 못했습니다. 안내 실험 "해시 트리"가 다른 키를 만듭니다.',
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
  reach: ['writes reach {0} of {1} replicas', '쓰기가 복제본 {1}개 중 {0}개에 도달'],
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
  means: ['Means', '의미'],
  do: ['Do', '할 일'],
  lastBackup: ['Last backup: {0} ago', '마지막 백업: {0} 전'],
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
  waiting: ['{0} hints pending', '이 노드를 기다리는 행 {0}개'],
  nothingWaits: ['no hints pending', '기다리는 행 없음'],
  behind: ['{0} behind', '{0} 지연'],
  full: ['full: writes are rejected', '가득 참: 쓰기 거부'],
  failed: ['failed', '고장'],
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
  copiedKey: ['served from copies', '사본에서 응답'],
  key: ['Key', '키'],
  noKeys: ['No key was requested in the last few seconds.', '최근 몇 초 동안 요청된 키가 없습니다.'],
  slow: ['Slow commands', '느린 명령'],
  large: ['Large keys', '큰 키'],
  noLarge: ['No key of 128 KiB or more was written or read.', '128 KiB 이상으로 쓰거나 읽은 키가 없습니다.'],
  noSlow: ['No command took 10 ms or more.', '10 ms 이상 걸린 명령이 없습니다.'],
  ago: ['{0} ago', '{0} 전'],
  at: ['at {0}', '{0}에서'],
  whereIs: ['Where is this key stored?', '이 키는 어디에 있나요?'],
  typeKey: ['Type a key, such as cart:7', '키를 입력하세요(예: cart:7)'],
  shares: ['Shares of all keys', '전체 키 중 비율'],
  afterChange: ['After the change in progress:', '변경이 끝나면:'],
  slot: ['slot {0}, partition {1}; replicas in preference order', '슬롯 {0}, 파티션 {1}, 이 순서로 요청'],
  node: ['Node', '노드'],
  askedFirst: ['primary', '먼저 요청받음'],
  holds: ['replica', '복제본 보유'],
  ringLegend: [
    'The ring has {0} partitions. The outer band shows the primary of each, the inner bands its other replicas ({1} in all). Pale: the node is unavailable. Two colours: the partition is moving to the outer one. Select a node to see only its partitions.',
    '원은 파티션 {0}개입니다. 바깥 고리는 먼저 요청받는 노드, 안쪽 고리는 나머지 복제본(모두 {1}개)을 가진 노드입니다. 흐림: 중단된 노드. 두 색: 바깥 색 노드로 옮겨 가는 중. 노드를 고르면 그 노드의 부분만 보입니다.',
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
  never: ['no expiry', '만료 없음'],
  size: ['Size', '크기'],
  versions: ['Versions', '값의 수'],
  replicas: ['Replicas', '위치'],
  severalValues: [
    'This key has {0} siblings: values that were written concurrently. Saving replaces them all.',
    '이 키에는 서로 모르고 기록된 값 {0}개가 있습니다. 저장하면 모두 바뀝니다.',
  ],
  takeThis: ['Edit this one', '이 값 편집'],
  value: ['Value', '값'],
  binary: ['This value is not text; it is shown as base64.', '텍스트가 아니므로 base64로 표시합니다.'],
  collection: [
    'A {0} is shown as JSON. Use Redis commands to change its elements.',
    '{0}은(는) JSON으로 표시됩니다. 일부는 Redis 명령으로 바꿉니다.',
  ],
  ttl: ['Time to live', '유효 기간'],
  ttlHint: ["30s, 15m, 2h, 7d; empty: the policy's default", '30s, 15m, 2h, 7d, 비우면 정책대로'],
  onlyUnchanged: ['Only if unchanged since it was read', '그동안 바뀌지 않았을 때만'],
  save: ['Save', '저장'],
  create: ['Create', '만들기'],
  deleteKey: ['Delete', '삭제'],
  reallyRemove: ['Delete it permanently?', '정말 삭제할까요?'],
  saved: ['Saved.', '저장했습니다.'],
  removed: ['Deleted.', '삭제했습니다.'],
  readAgain: ['Reload', '다시 읽기'],
  changedMeanwhile: [
    'Another client has changed it; nothing was written.',
    '다른 쪽에서 바꿔서 저장하지 않았습니다.',
  ],
  notAnswered: [
    'The node did not answer; the operation may or may not have been applied.',
    '노드가 응답하지 않았습니다. 처리되었을 수도 있습니다.',
  ],
} satisfies Readonly<Record<string, readonly [en: string, ko: string]>>;

export type MessageId = keyof typeof messages;
/** Returns a message in the current language, with its placeholders filled in. */
export type Say = (id: MessageId, ...parts: readonly (string | number)[]) => string;

export function translatorFor(language: Language): Say {
  return (id, ...parts) =>
    messages[id][language === 'ko' ? 1 : 0].replace(/\{(\d)\}/g, (_, index) => String(parts[Number(index)]));
}

/** Reads a preference from local storage, which the browser may have disabled. */
export function loadPreference(name: string): string | null {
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
