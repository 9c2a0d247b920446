/**
 * Korean translations of the health reasons. Nodes report reasons in English. This file maps each reason code
 * to a Korean title, meaning and action, and extracts the numbers from the English text. A reason with an
 * unknown code is shown in English.
 */

import type { ClusterOverview } from '../src/http/page/cluster-overview.ts';

export interface ReasonText {
  readonly title: string;
  readonly meaning: string;
  readonly action: string;
}

/** The type checker requires a row for every code. */
type Code = ClusterOverview['reasons'][number]['code'];
type Row = readonly [title: string, meaning: string, action: string];

const rows: Readonly<Record<Code, Row>> = {
  'storage-failed': [
    '저장소 고장',
    '이 노드는 더 이상 응답하지 않습니다. 다른 복제본이 데이터를 갖고 계속 처리합니다.',
    '디스크와 로그를 확인하고, 필요하면 디스크를 교체한 뒤 노드를 다시 시작하세요.',
  ],
  'storage-full': [
    '저장 공간 부족',
    '읽기는 되지만 쓰기를 받지 않습니다. 이 복제본이 필요한 쓰기는 실패합니다.',
    '공간을 확보하세요. 쓰기는 저절로 재개됩니다.',
  ],
  'storage-stalled': [
    '디스크 멈춤',
    '디스크가 쓰기를 끝내지 못합니다. 이 노드의 키는 다른 복제본이 처리합니다. 정전이 나면 이 노드의 최근 쓰기가 사라집니다.',
    '디스크를 확인하세요. 디스크가 돌아오면 노드도 재개합니다. 아니면 노드를 멈추고 디스크를 교체하거나 노드를 제거하세요.',
  ],
  'majority-lost': [
    '복제본 과반수의 디스크 유실',
    '확인 응답을 받은 쓰기가 사라졌을 수 있어, 해당 키의 요청과 키 나열, 백업, 변경 피드를 거부합니다.',
    '남은 노드의 데이터 디렉터리를 보존하세요. 남은 데이터로 계속하려면 "dure node accept-loss"를 실행하세요.',
  ],
  'quorum-lost': [
    '정족수 부족',
    '정족수가 필요한 요청이 일부 키에서 실패합니다. 데이터는 잃지 않았습니다.',
    '중단된 노드를 시작하거나 노드 사이 네트워크를 복구하세요.',
  ],
  'quorum-on-stand-ins': [
    '느슨한 정족수: 대리 노드로만 정족수를 채움',
    '처리는 되지만, 없는 복제본에만 있는 값은 읽지 못할 수 있습니다. 엄격한 정책의 요청은 실패합니다.',
    '중단된 노드를 시작하거나 노드 사이 네트워크를 복구하세요.',
  ],
  'copies-few': [
    '복제본 부족',
    '원하는 수보다 복제본이 적어, 견딜 수 있는 노드 고장도 적습니다.',
    '노드를 더 추가하세요(dure start --join).',
  ],
  'clock-doubted': [
    '시계를 믿을 수 없음',
    '쓰기 순서가 틀리지 않도록, 시계가 맞을 때까지 쓰기를 받지 않습니다.',
    '이 컴퓨터의 시간 동기화(NTP)를 고치세요.',
  ],
  'upgrade-pending': [
    '업그레이드 대기 중',
    '모든 멤버가 데이터를 변환할 때까지 업그레이드된 노드는 요청을 처리하지 않습니다. 데이터는 잃지 않았습니다.',
    '이전 릴리스의 노드를 모두 중지한 뒤 이 릴리스로 시작하세요. 영구히 잃은 멤버는 dure node remove로 제거하세요.',
  ],
  'state-missing': [
    '클러스터 상태 없음',
    '이 노드는 클러스터의 사용자와 정책을 아직 받지 못해 요청을 처리하지 않습니다. 데이터는 잃지 않았습니다.',
    '다른 멤버를 시작하세요. 새 클러스터는 모든 멤버가 한 번은 실행되어야 합니다.',
  ],
  'wrong-cluster': [
    '다른 클러스터의 노드',
    '두 노드의 클러스터 ID가 달라 서로 연결을 거부합니다. 데이터는 주고받지 않았습니다.',
    '데이터 디렉터리나 릴리스가 잘못된 노드를 중지한 뒤, 올바른 것이나 빈 디렉터리로 시작하세요.',
  ],
  'clock-set-back': [
    '시계가 뒤로 조정됨',
    '새 쓰기가 이전 쓰기에 지지 않도록 쓰기를 거부합니다. 데이터는 잃지 않았습니다.',
    '몇 초 안에 타임스탬프가 조정되고 쓰기가 재개됩니다.',
  ],
  overloaded: [
    '과부하',
    '일부 요청을 거부합니다. 거부된 요청은 아무것도 바꾸지 않으며 다시 시도할 수 있습니다.',
    '부하를 줄이거나 노드를 추가하고, 디스크 지연 시간을 확인하세요.',
  ],
  'connections-full': [
    '연결 수 한도 도달',
    '이미 연결된 클라이언트는 처리하지만 새 연결은 거부합니다.',
    '연결을 닫지 않는 클라이언트를 찾거나(CLIENT LIST) limits.clientsMax를 늘리세요.',
  ],
  'client-buffers-full': [
    '클라이언트 버퍼 가득 참',
    '명령을 TRYAGAIN으로 거부합니다. 거부된 명령은 아무것도 바꾸지 않습니다.',
    '응답을 읽지 않는 클라이언트를 찾거나(CLIENT LIST) limits.bufferedBytesMax를 늘리세요.',
  ],
  saturated: [
    '처리 용량 포화',
    '명령을 가장 많이 보내는 클라이언트가 더 오래 기다립니다. 거부되거나 잃는 명령은 없습니다.',
    '대량 적재 중이면 할 일이 없습니다. 아니면 부하를 줄이거나 노드를 추가하고, 디스크 지연 시간을 확인하세요.',
  ],
  'wide-leader-saturated': [
    '여러 슬롯에 걸친 명령 포화',
    '여러 슬롯에 걸친 명령은 모두 한 노드가 실행하므로 노드를 추가해도 빨라지지 않습니다. 클라이언트가 더 오래 기다리지만 잃는 명령은 없습니다.',
    '함께 쓰는 키에 같은 {해시 태그}를 붙이세요. 캐시라면 CONFIG SET cross-slot split을 실행하세요.',
  ],
  'slot-saturated': [
    '한 슬롯의 명령 포화',
    '키 하나, {해시 태그} 하나, 0번이 아닌 데이터베이스는 각각 한 슬롯에 있으므로 노드를 추가해도 빨라지지 않습니다. 클라이언트가 더 오래 기다리지만 잃는 명령은 없습니다.',
    'dure top으로 키를 찾고, 그 카운터, 큐, 데이터베이스를 서로 다른 슬롯의 키로 나누세요.',
  ],
  'pipeline-delayed': [
    '연결 안에서 명령 대기',
    '한 연결로 보낸 명령이 앞선 명령 뒤에서 1초 넘게 기다립니다. 거부되거나 잃는 명령은 없습니다.',
    '대량 적재 중이면 할 일이 없습니다. 아니면 그 클라이언트가 연결을 여러 개 쓰게 하세요(CLIENT LIST).',
  ],
  'member-down': [
    '노드 중단',
    '이 노드의 키는 닿는 복제본이 하나 적습니다.',
    '노드를 다시 시작하세요. 놓친 데이터는 저절로 따라잡습니다.',
  ],
  partitioned: [
    '네트워크 분할',
    '노드는 가동 중이지만 양쪽이 서로를 중단으로 판단합니다. 과반수가 없는 쪽은 과반수가 필요한 요청을 거부합니다.',
    '노드 사이 네트워크를 복구하세요. 놓친 데이터는 저절로 따라잡습니다.',
  ],
  'member-suspect': [
    '노드 응답이 의심스러움',
    '다시 응답할 때까지 요청은 이 노드를 피해 갑니다.',
    '아직 할 일이 없습니다. 몇 초 안에 다시 연결되거나 중단으로 판단됩니다.',
  ],
  'member-unreachable': [
    '노드 사이 연결 끊김',
    '두 노드 사이의 네트워크가 끊겼거나 느립니다. 다른 노드를 거쳐 통신하고, 그럴 수 없으면 각자 닿는 노드와 계속 일합니다.',
    '두 노드 사이의 네트워크를 확인하세요.',
  ],
  'member-slow': [
    '느린 노드',
    '다른 노드보다 훨씬 느립니다. 데이터는 모두 받지만, 다른 노드가 리더를 맡고 이 노드를 기다리지 않습니다.',
    '이 노드의 디스크, CPU 부하, 네트워크를 확인하세요.',
  ],
  'hints-full': [
    '대신 보관할 공간이 가득 참',
    '없는 노드의 몫을 더 맡지 못합니다. 대리 노드가 필요한 쓰기는 다른 노드를 찾거나 실패합니다.',
    '없는 노드를 다시 시작하세요. 오래 걸리면 limits.hintBytesMax를 늘리세요.',
  ],
  'hints-filling': [
    '대신 보관하는 데이터 증가',
    '가득 차면 대리 노드가 필요한 쓰기는 다른 노드를 찾거나 실패합니다.',
    '없는 노드를 다시 시작하세요. 오래 걸리면 limits.hintBytesMax를 늘리세요.',
  ],
  'hints-unreadable': [
    '대신 보관한 데이터 손상',
    '같은 값이나 더 새 값이 다른 노드에 없다면, 응답했던 쓰기를 잃은 것입니다.',
    '다른 복제본을 찾도록 모든 노드를 시작하세요. 계속되면 그 키를 새로 쓰고 디스크를 교체하세요.',
  ],
  'lag-high': [
    '복제 지연',
    '잃은 것은 없습니다. 이 복제본만 읽으면(R=1) 오래된 값일 수 있습니다.',
    '따라잡는 중이니 기다리세요. 지연이 계속 늘면 디스크와 네트워크를 확인하세요.',
  ],
  rebuilding: [
    '노드 데이터 복구 중',
    '보장할 수 없는 데이터는 다른 복제본에서 읽습니다. 끝날 때까지 복제본이 하나 적습니다.',
    '끝날 때까지 다른 노드를 모두 켜 두세요.',
  ],
  'siblings-full': [
    '동시 값이 한도에 이름',
    '값을 더하는 쓰기는 거부됩니다. 값이 잘리지는 않으며 다른 키와는 상관없습니다.',
    '클라이언트가 먼저 읽고 그 컨텍스트를 돌려주게 하세요(DURE.GET, DURE.SET … CONTEXT).',
  ],
  'siblings-many': [
    '동시 값이 많음',
    '한도에 이르면 값을 더하는 쓰기가 거부됩니다.',
    '클라이언트가 먼저 읽고 그 컨텍스트를 돌려주게 하세요(DURE.GET, DURE.SET … CONTEXT).',
  ],
  'horizon-held': [
    '삭제 흔적 정리 지연',
    '삭제는 올바릅니다. 흔적이 쌓여 공간만 차지합니다.',
    '중단된 노드가 있으면 시작하세요. 모두 가동 중이면 로그를 확인하세요.',
  ],
  'change-under-way': [
    '구성원 변경 진행 중',
    '모든 요청을 전과 같이 처리합니다. 데이터를 옮기는 데 자원을 조금 씁니다.',
    '할 일이 없습니다. 저절로 진행됩니다.',
  ],
  'change-waits': [
    '구성원 변경 대기 중',
    '모든 요청을 전과 같이 처리합니다. 기다리는 노드가 올 때까지 변경은 멈춥니다.',
    '그 노드를 시작하거나 디스크를 고치세요. 오지 않을 노드라면 제거하거나 변경을 취소하세요.',
  ],
  'backup-shrunk': [
    '백업 크기 급감',
    '키가 실수로 삭제되었을 수 있습니다. 이 백업은 정상 백업으로 치지 않으며, prune은 이전 백업을 남겨 둡니다.',
    'dure backup list로 확인한 뒤 마지막 정상 백업을 복원하세요. 의도한 삭제라면 dure backup에 --accept ID를 붙여 실행하세요.',
  ],
  'redis-replica-refused': [
    'Redis 복제본 거부',
    '그 복제본에는 빠진 데이터가 있으므로 클라이언트를 옮기면 안 됩니다. 클러스터의 데이터는 그대로입니다.',
    'dure status와 복제본의 로그에서 원인과 조치를 확인하세요.',
  ],
  'certificate-expires': [
    '인증서 만료 임박',
    '만료되면 TLS를 쓰는 연결이 실패합니다.',
    '새 인증서로 파일을 바꾸세요. 다시 시작할 필요는 없습니다.',
  ],
  'certificate-refused': [
    '인증서 사용 불가',
    '이전 인증서를 만료될 때까지 계속 씁니다.',
    '인증서 파일을 바로잡으세요. 다시 시작할 필요는 없습니다.',
  ],
  'no-answer': [
    '노드 응답 없음',
    '다른 노드는 이 노드와 통하지만, 여기서는 상태를 들을 수 없습니다.',
    '이 노드의 HTTP 포트에 닿는지 확인하세요.',
  ],
  'not-serving': [
    '노드가 요청을 받지 않음',
    '시작 중이거나 멈추는 중입니다. 다른 노드가 요청을 처리합니다.',
    '로그에서 무엇을 기다리는지 확인하세요.',
  ],
  'policies-differ': [
    '노드마다 정책이 다름',
    '같은 요청이 노드에 따라 다르게 처리될 수 있습니다.',
    'dure policy list로 다른 점을 보고 설정을 맞추세요.',
  ],
  'peer-unproven': [
    '인증되지 않은 노드',
    '암호화되지 않은 연결이나 증명되지 않은 노드를 받아들이고 있습니다.',
    '모든 노드에 TLS를 설정한 뒤 insecure를 끄세요.',
  ],
};

export const REASONS_IN_KOREAN: ReadonlyMap<string, ReasonText> = new Map(
  Object.entries(rows).map(([code, [title, meaning, action]]) => [code, { title, meaning, action }]),
);

const time = String.raw`(\d[\d.]*m?[smhd](?: \d+[smh])?)`;
const count = String.raw`(\d[\d,]*)`;

/**
 * Patterns that match the English texts of `src/node/api/verdict.ts` and other sources of reasons, each with
 * its Korean replacement.
 */
const detailPatterns: readonly (readonly [english: string, korean: string])[] = [
  [`silent for ${time}`, '$1 동안 응답 없음'],
  [`${count} hints? (?:is|are) pending`, '기다리는 행 $1개'],
  [String.raw`${count} of ${count} partitions \((\d+) % of the keys\)`, '파티션 $2개 중 $1개(키의 $3 %)'],
  [String.raw`${count} of ${count} partitions(?! \()`, '파티션 $2개 중 $1개'],
  [`and ${count} more from the reachable replicas only`, '닿는 노드가 아는 만큼은 $1개'],
  [`only one replica, .*; ${count} are configured`, '복제본 1개, 필요한 수 $1개'],
  [`only ${count} replicas .*; ${count} are configured`, '복제본 $1개, 필요한 수 $2개'],
  ['holds (.+?) of (.+?) of hints', '$2 중 $1 사용'],
  [String.raw`${count} rows? that \S+ holds`, '행 $1개'],
  [`from up to ${time} ago`, '최대 $1 전 쓰기부터 없음'],
  [`has been rebuilding for ${time}`, '$1 전부터'],
  [`about ${time} remaining`, '약 $1 남음'],
  [`in ${count} partitions? for ${time}`, '파티션 $1개, $2 동안'],
  [String.raw`beginning with (\S+) \((.+?)\)`, '$1…로 시작하는 키($2)'],
  [`${count} since start, the last ${time} ago`, '시작 후 $1번 거부, 마지막은 $2 전'],
  [
    String.raw`beginning with (\S+) have up to ${count} values; the cap is ${count}`,
    '$1…로 시작하는 키에 값 최대 $2개, 한도 $3개',
  ],
  [
    String.raw`beginning with (\S+) were written by up to ${count} actors .*; the cap is ${count}`,
    '$1…로 시작하는 키를 쓴 곳 최대 $2개, 한도 $3개',
  ],
  [String.raw`detour through (\S+);`, '$1 경유'],
  [`a write has waited for ${time}`, '쓰기가 $1 동안 대기 중'],
  [`it adds ${time} or more`, '요청마다 $1 이상 지연'],
  [`expires in ${count} days`, '$1일 후 만료'],
  [String.raw`(\S+) cannot reach (\S+?)(?: directly)?[,;]`, '$1 → $2'],
  ['^(.+) (?:is|are) running, but cut off from ([^;]+)', '$1 ↔ $2'],
  [String.raw`(\S+) and (\S+) cannot reach each other`, '$1 ↔ $2'],
];
const patterns = detailPatterns.map(([english, korean]) => [new RegExp(english), korean] as const);

/** Returns the numbers and names in a reason, phrased in Korean; empty if it has none. */
export function detailsInKorean({
  what,
  meaning,
}: {
  readonly what: string;
  readonly meaning: string;
}): string {
  const text = `${what}; ${meaning}`;
  return patterns
    .flatMap(([english, korean]) => english.exec(text)?.[0].replace(english, korean) ?? [])
    .join(', ');
}

/** Translates the advice below the verdict (`src/http/client/cluster-view.ts`) into Korean. */
export function adviceInKorean(advice: string): string {
  return advice.replace(
    /^Locks and unique numbers need policy PC\/EC \((.+?)\); the keys of (.+) have a different policy, .*$/,
    '잠금과 고유 번호에는 PC/EC 정책이 필요합니다($1). 지금은 $2 키의 정책이 달라 두 클라이언트가 모두 성공할 수 있습니다. PA/EC에서는 네트워크 분할 때, 리더 없는 정책에서는 장애 조치 때마다 그럴 수 있습니다.',
  );
}
