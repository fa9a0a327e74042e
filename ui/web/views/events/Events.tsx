import { PageHeader } from '../../kit/Layout';

export function Events() {
  return <PageHeader title="Events" />;
}
